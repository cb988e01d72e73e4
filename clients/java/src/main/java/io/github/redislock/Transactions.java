package io.github.redislock;

import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Ties a {@link MethodHold} to the thread's transaction. Only this class needs spring-tx. */
final class Transactions {
    private Transactions() {}

    /**
     * Whether a transaction is open, and will still call {@code afterCompletion}. During that
     * callback, where {@code @TransactionalEventListener} runs, Spring still reports a transaction
     * but has ended its synchronization.
     */
    static boolean isOpen() {
        return TransactionSynchronizationManager.isActualTransactionActive()
                && TransactionSynchronizationManager.isSynchronizationActive();
    }

    /** Makes the transaction roll back if a key is lost by the time of its commit. */
    static void checkBeforeCommit(MethodHold hold) {
        TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                    @Override
                    public void beforeCommit(boolean readOnly) {
                        hold.requireHeld();
                    }
                });
    }

    static void releaseAfterCompletion(MethodHold hold) {
        TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                    @Override
                    public void afterCompletion(int status) {
                        hold.release();
                    }
                });
    }
}
