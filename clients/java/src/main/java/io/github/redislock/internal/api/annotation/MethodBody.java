package io.github.redislock.internal.api.annotation;

import org.springframework.asm.AnnotationVisitor;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.Handle;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.Type;
import org.springframework.util.ReflectionUtils;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * What {@link SelfCalls} needs to know of one method's bytecode, with the code that it reaches in
 * inner classes.
 */
final class MethodBody extends MethodVisitor {
    /** Code that has a lock, a handle or a token takes care of its lock itself. */
    private static final Pattern LOCK_TYPES =
            Pattern.compile(
                    "L(io/github/redislock/(Redis(Multi|ReadWrite)?Lock|LockHandle|CurrentLock|ReactorLocks|Spring\\w+Registry)"
                        + "|java/util/concurrent/locks/Lock"
                        + "|org/springframework/integration/support/locks/\\w+);");

    private static final Pattern CALLBACKS =
            Pattern.compile(".*/(PostConstruct|PreDestroy|Schedule[ds]|\\w+Listener);");

    final Class<?> owner;
    final String name;

    /** The name and the descriptor. */
    final String signature;

    /** The calls and method references whose receiver may be {@code this}. */
    final List<Call> calls = new ArrayList<>();

    private final int access;

    /** The descriptors of the values that the method gets from elsewhere. */
    private final Set<String> values = new HashSet<>();

    /** The calls into inner classes whose code has been read. */
    private final Set<Call> followed = new HashSet<>();

    private boolean isCallback;
    private boolean locksByHand;

    /**
     * A call of a method of the same object.
     *
     * @param owner the internal name of the class in which the search for the method begins
     * @param isVirtual whether a subclass can override the method
     */
    record Call(String owner, String signature, boolean isVirtual) {}

    private MethodBody(Class<?> owner, int access, String name, String descriptor) {
        super(Opcodes.ASM9);
        this.owner = owner;
        this.access = access;
        this.name = name;
        signature = name + descriptor;
        locksByHand = LOCK_TYPES.matcher(descriptor).find();
        // Kotlin passes `this` to the static methods for lambdas and default arguments.
        if (!has(Opcodes.ACC_STATIC)) {
            values.add(descriptor.substring(0, descriptor.indexOf(')')));
        }
    }

    /**
     * Reads the methods that a class declares.
     *
     * @throws IOException if it has no class file, or one that this version of Spring cannot read
     */
    static List<MethodBody> readAll(Class<?> type) throws IOException {
        List<MethodBody> bodies = new ArrayList<>();
        ClassVisitor collector =
                new ClassVisitor(Opcodes.ASM9) {
                    @Override
                    public MethodVisitor visitMethod(
                            int access,
                            String name,
                            String descriptor,
                            String generic,
                            String[] exceptions) {
                        MethodBody body = new MethodBody(type, access, name, descriptor);
                        bodies.add(body);
                        return body;
                    }
                };
        try {
            read(type, collector);
        } catch (RuntimeException unreadable) {
            throw new IOException(unreadable);
        }
        // Such a bridge only makes an inherited method public, and overrides nothing.
        bodies.removeIf(body -> body.has(Opcodes.ACC_BRIDGE) && body.callsItsOwnSignature());
        return bodies;
    }

    private static void read(Class<?> type, ClassVisitor visitor) {
        try (InputStream file =
                type.getResourceAsStream("/" + Type.getInternalName(type) + ".class")) {
            new ClassReader(file).accept(visitor, ClassReader.SKIP_DEBUG | ClassReader.SKIP_FRAMES);
        } catch (IOException unreadable) {
            throw new UncheckedIOException(unreadable);
        }
    }

    /** Returns whether the method has one of these flags of {@link Opcodes}. */
    boolean has(int flags) {
        return (access & flags) != 0;
    }

    /** Returns whether an annotation makes a framework call the method, even if it is private. */
    boolean isCallback() {
        return isCallback;
    }

    boolean locksByHand() {
        return locksByHand;
    }

    /** Returns whether the compiler wrote the method to pass its callers on to another. */
    boolean forwards() {
        return has(Opcodes.ACC_BRIDGE) || name.endsWith("$default");
    }

    /** Returns whether the method has a value of this type other than {@code this}. */
    boolean hasValueOf(Class<?> type) {
        String descriptor = Type.getDescriptor(type);
        return values.stream().anyMatch(each -> each.contains(descriptor));
    }

    @Override
    public AnnotationVisitor visitAnnotation(String descriptor, boolean isVisible) {
        isCallback |= CALLBACKS.matcher(descriptor).matches();
        return null;
    }

    @Override
    public void visitFieldInsn(int opcode, String holder, String field, String descriptor) {
        // An inner class's outer object is `this`, and never the proxy.
        if (!field.startsWith("this$")) {
            values.add(descriptor);
        }
        locksByHand |= LOCK_TYPES.matcher(descriptor).find();
    }

    @Override
    public void visitTypeInsn(int opcode, String type) {
        if (opcode != Opcodes.INSTANCEOF) {
            values.add(Type.getObjectType(type).getDescriptor());
        }
    }

    @Override
    public void visitMethodInsn(
            int opcode, String receiver, String callee, String descriptor, boolean isInterface) {
        boolean isVirtual = opcode == Opcodes.INVOKEVIRTUAL || opcode == Opcodes.INVOKEINTERFACE;
        note(new Call(receiver, callee + descriptor, isVirtual), opcode == Opcodes.INVOKESPECIAL);
    }

    @Override
    public void visitInvokeDynamicInsn(
            String callee, String captures, Handle factory, Object... arguments) {
        for (Object argument : arguments) {
            if (argument instanceof Handle target && target.getTag() >= Opcodes.H_INVOKEVIRTUAL) {
                boolean isVirtual =
                        target.getTag() == Opcodes.H_INVOKEVIRTUAL
                                || target.getTag() == Opcodes.H_INVOKEINTERFACE;
                // A reference to an inherited method may name the class that declares it.
                note(
                        new Call(target.getOwner(), target.getName() + target.getDesc(), isVirtual),
                        captures.startsWith("(" + Type.getDescriptor(owner)));
            } else if (argument instanceof Type lambda) {
                values.add(lambda.getDescriptor());
            }
        }
    }

    private void note(Call call, boolean mayBeInherited) {
        values.add(call.signature.substring(call.signature.indexOf(')')));
        locksByHand |= LOCK_TYPES.matcher("L" + call.owner + ";" + call.signature).find();
        if (mayBeInherited || call.owner.equals(Type.getInternalName(owner))) {
            calls.add(call);
        }
        if (call.owner.startsWith(Type.getInternalName(owner) + "$") && followed.add(call)) {
            follow(call);
        }
    }

    /**
     * Counts the called method of an inner class as a part of this one. Whoever creates an object
     * may have its overriding methods called, like a lambda.
     */
    private void follow(Call call) {
        Class<?> inner;
        Set<String> callbacks;
        try {
            inner = Class.forName(call.owner.replace('/', '.'), false, owner.getClassLoader());
            callbacks = call.signature.startsWith("<init>") ? overridableNames(inner) : Set.of();
            if (LockedMethods.isAnnotated(inner)) {
                // It may be a bean, whose own proxy locks.
                locksByHand = true;
            }
        } catch (ClassNotFoundException | LinkageError | IllegalStateException unusable) {
            // The inner class needs a library that the application lacks.
            return;
        }
        read(
                inner,
                new ClassVisitor(Opcodes.ASM9) {
                    @Override
                    public MethodVisitor visitMethod(
                            int flags,
                            String method,
                            String descriptor,
                            String generic,
                            String[] exceptions) {
                        boolean isReached =
                                call.signature.equals(method + descriptor)
                                        || callbacks.contains(method);
                        return isReached ? include(flags, method, descriptor) : null;
                    }
                });
    }

    private MethodVisitor include(int flags, String method, String descriptor) {
        // A constructor or a static method is passed `this`. Other parameters may be the proxy.
        if (!"<init>".equals(method) && (flags & Opcodes.ACC_STATIC) == 0) {
            values.add(descriptor);
        }
        return new MethodVisitor(Opcodes.ASM9, this) {
            @Override
            public AnnotationVisitor visitAnnotation(String annotation, boolean isVisible) {
                // It would make a callback of the inner class's method, and not of this one.
                return null;
            }

            @Override
            public void visitMethodInsn(
                    int opcode, String receiver, String callee, String type, boolean isInterface) {
                // `super` is the inner object here, even if the bean has the same superclass.
                boolean isVirtual =
                        opcode == Opcodes.INVOKEVIRTUAL || opcode == Opcodes.INVOKEINTERFACE;
                note(new Call(receiver, callee + type, isVirtual), false);
            }
        };
    }

    private static Set<String> overridableNames(Class<?> type) {
        return Stream.concat(
                        Stream.ofNullable(type.getSuperclass()), Stream.of(type.getInterfaces()))
                // Only getMethods() has the abstract methods that a supertype inherits from
                // interfaces.
                .flatMap(each ->
                        Stream.of(each.getMethods(), ReflectionUtils.getAllDeclaredMethods(each)))
                .flatMap(Stream::of)
                .filter(method ->
                        (method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC)) == 0)
                .map(Method::getName)
                .collect(Collectors.toSet());
    }

    private boolean callsItsOwnSignature() {
        return calls.stream().anyMatch(call -> call.signature.equals(signature));
    }
}
