package io.github.redislock;

import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Ties a {@link MethodHold} to the thread's transaction. This is a separate class so that {@link
 * WithLock} also works without spring-tx on the class path.
 */
final class Transactions {
    private Transactions() {}

    /**
     * Returns whether a transaction is open and still accepts synchronizations. During {@code
     * afterCompletion}, where a {@code @TransactionalEventListener} runs, Spring reports an active
     * transaction but accepts none.
     */
    static boolean isOpen() {
        return TransactionSynchronizationManager.isActualTransactionActive()
                && TransactionSynchronizationManager.isSynchronizationActive();
    }

    /**
     * Makes the transaction roll back if a key is lost by the time of its commit, and tells the
     * hold once a writing transaction has committed.
     */
    static void checkBeforeCommit(MethodHold hold) {
        TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                    private boolean isWriting;

                    @Override
                    public void beforeCommit(boolean readOnly) {
                        hold.requireHeld();
                        isWriting = !readOnly;
                    }

                    // Spring skips afterCommit if an earlier synchronization throws there.
                    @Override
                    public void afterCompletion(int status) {
                        if (isWriting && status == STATUS_COMMITTED) {
                            hold.markCommitted();
                        }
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
