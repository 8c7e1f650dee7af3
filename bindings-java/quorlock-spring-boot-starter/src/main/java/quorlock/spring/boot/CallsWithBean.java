package quorlock.spring.boot;

import java.lang.classfile.CodeElement;
import java.lang.classfile.Instruction;
import java.lang.classfile.Label;
import java.lang.classfile.Opcode;
import java.lang.classfile.TypeKind;
import java.lang.classfile.attribute.CodeAttribute;
import java.lang.classfile.instruction.ArrayLoadInstruction;
import java.lang.classfile.instruction.ArrayStoreInstruction;
import java.lang.classfile.instruction.BranchInstruction;
import java.lang.classfile.instruction.ConstantInstruction;
import java.lang.classfile.instruction.ConvertInstruction;
import java.lang.classfile.instruction.FieldInstruction;
import java.lang.classfile.instruction.InvokeDynamicInstruction;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.classfile.instruction.LoadInstruction;
import java.lang.classfile.instruction.LookupSwitchInstruction;
import java.lang.classfile.instruction.NewMultiArrayInstruction;
import java.lang.classfile.instruction.OperatorInstruction;
import java.lang.classfile.instruction.StoreInstruction;
import java.lang.classfile.instruction.SwitchCase;
import java.lang.classfile.instruction.TableSwitchInstruction;
import java.lang.constant.ClassDesc;
import java.lang.constant.ConstantDescs;
import java.lang.constant.DirectMethodHandleDesc;
import java.lang.constant.MethodHandleDesc;
import java.lang.constant.MethodTypeDesc;
import java.lang.invoke.LambdaMetafactory;
import java.util.ArrayDeque;
import java.util.BitSet;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/**
 * Finds the calls in one method's bytecode that get the bean as their receiver or as an argument. Creating a lambda counts as calling it.
 *
 * <p>It follows the bean through the local variables and the operand stack. A value counts only if it is the bean on every path, so the
 * result of {@code self != null ? self : this} does not.
 */
final class CallsWithBean {
    private final CodeAttribute code;
    private final Map<Integer, Instruction> instructions = new HashMap<>();
    private final Map<Integer, Frame> frames = new HashMap<>();
    private final Deque<Integer> changed = new ArrayDeque<>();
    private final Map<Integer, Call> calls = new TreeMap<>();

    /** {@code beanSlots} are the local variables of {@code target} that have the bean when it starts. */
    record Call(DirectMethodHandleDesc target, BitSet beanSlots) {}

    private CallsWithBean(CodeAttribute code) {
        this.code = code;
        int offset = 0;
        for (CodeElement element : code) {
            if (element instanceof Instruction instruction) {
                instructions.put(offset, instruction);
                offset += instruction.sizeInBytes();
            }
        }
    }

    static List<Call> find(CodeAttribute code, BitSet beanSlots) {
        CallsWithBean analysis = new CallsWithBean(code);
        analysis.reach(0, new Frame(beanSlots));
        while (!analysis.changed.isEmpty()) {
            analysis.visit(analysis.changed.pop());
        }
        return analysis.calls.values().stream().filter(call -> !call.beanSlots.isEmpty()).toList();
    }

    static DirectMethodHandleDesc targetOf(InvokeInstruction call) {
        DirectMethodHandleDesc.Kind kind = switch (call.opcode()) {
            case INVOKESTATIC -> DirectMethodHandleDesc.Kind.STATIC;
            case INVOKESPECIAL -> call.name().equalsString("<init>") ? DirectMethodHandleDesc.Kind.CONSTRUCTOR : DirectMethodHandleDesc.Kind.SPECIAL;
            default -> DirectMethodHandleDesc.Kind.VIRTUAL;
        };
        // A descriptor cannot name an array, whose methods are those of Object.
        ClassDesc owner = call.owner().asSymbol().isArray() ? ConstantDescs.CD_Object : call.owner().asSymbol();
        return MethodHandleDesc.of(kind, owner, call.name().stringValue(), call.type().stringValue());
    }

    private void reach(int offset, Frame frame) {
        Frame known = frames.putIfAbsent(offset, frame.copy());
        if (known == null || known.intersect(frame)) {
            changed.push(offset);
        }
    }

    private void visit(int offset) {
        Instruction instruction = Objects.requireNonNull(instructions.get(offset));
        Frame frame = Objects.requireNonNull(frames.get(offset)).copy();
        code.exceptionHandlers().stream()
                .filter(handler -> code.labelToBci(handler.tryStart()) <= offset && offset < code.labelToBci(handler.tryEnd()))
                .forEach(handler -> reach(code.labelToBci(handler.handler()), frame.inHandler()));
        execute(instruction, frame, offset);
        switch (instruction) {
            case BranchInstruction branch -> reach(code.labelToBci(branch.target()), frame);
            case LookupSwitchInstruction choice -> reachCases(choice.cases(), choice.defaultTarget(), frame);
            case TableSwitchInstruction choice -> reachCases(choice.cases(), choice.defaultTarget(), frame);
            default -> {}
        }
        if (fallsThrough(instruction.opcode())) {
            reach(offset + instruction.sizeInBytes(), frame);
        }
    }

    private void reachCases(List<SwitchCase> cases, Label otherwise, Frame frame) {
        cases.forEach(each -> reach(code.labelToBci(each.target()), frame));
        reach(code.labelToBci(otherwise), frame);
    }

    private static boolean fallsThrough(Opcode opcode) {
        return switch (opcode.kind()) {
            case RETURN, THROW_EXCEPTION, LOOKUP_SWITCH, TABLE_SWITCH, DISCONTINUED_RET -> false;
            default -> opcode != Opcode.GOTO && opcode != Opcode.GOTO_W;
        };
    }

    private void execute(Instruction instruction, Frame frame, int offset) {
        switch (instruction) {
            case LoadInstruction load -> frame.load(load.slot(), load.typeKind().slotSize());
            case StoreInstruction store -> frame.store(store.slot(), store.typeKind().slotSize());
            case InvokeInstruction call -> {
                int receiver = call.opcode() == Opcode.INVOKESTATIC ? 0 : 1;
                calls.put(offset, new Call(targetOf(call), frame.pop(receiver + parameterSlots(call.typeSymbol()))));
                frame.replace(0, slots(call.typeSymbol().returnType()));
            }
            case InvokeDynamicInstruction site -> {
                BitSet captured = frame.pop(parameterSlots(site.typeSymbol()));
                if (site.bootstrapMethod().owner().equals(ClassDesc.of(LambdaMetafactory.class.getName()))) {
                    calls.put(offset, new Call((DirectMethodHandleDesc) site.bootstrapArgs().get(1), captured));
                }
                frame.replace(0, slots(site.typeSymbol().returnType()));
            }
            case FieldInstruction field -> {
                int size = slots(field.typeSymbol());
                switch (field.opcode()) {
                    case GETSTATIC -> frame.replace(0, size);
                    case GETFIELD -> frame.replace(1, size);
                    case PUTSTATIC -> frame.replace(size, 0);
                    default -> frame.replace(1 + size, 0);
                }
            }
            case OperatorInstruction operator -> {
                int size = operator.typeKind().slotSize();
                switch (operator.opcode()) {
                    case ARRAYLENGTH, INEG, LNEG, FNEG, DNEG -> frame.replace(size, size);
                    case LSHL, LSHR, LUSHR -> frame.replace(size + 1, size);
                    case LCMP, DCMPL, DCMPG -> frame.replace(4, 1);
                    default -> frame.replace(2 * size, size);
                }
            }
            case ConstantInstruction constant -> frame.replace(0, constant.typeKind().slotSize());
            case ConvertInstruction convert -> frame.replace(convert.fromType().slotSize(), convert.toType().slotSize());
            case ArrayLoadInstruction load -> frame.replace(2, load.typeKind().slotSize());
            case ArrayStoreInstruction store -> frame.replace(2 + store.typeKind().slotSize(), 0);
            case NewMultiArrayInstruction array -> frame.replace(array.dimensions(), 1);
            default -> executeUntyped(instruction.opcode(), frame);
        }
    }

    private static void executeUntyped(Opcode opcode, Frame frame) {
        switch (opcode) {
            case NEW -> frame.replace(0, 1);
            case NEWARRAY, ANEWARRAY, INSTANCEOF -> frame.replace(1, 1);
            case POP, MONITORENTER, MONITOREXIT, LOOKUPSWITCH, TABLESWITCH, IFEQ, IFNE, IFLT, IFGE, IFGT, IFLE, IFNULL, IFNONNULL -> frame.replace(1, 0);
            case POP2, IF_ICMPEQ, IF_ICMPNE, IF_ICMPLT, IF_ICMPGE, IF_ICMPGT, IF_ICMPLE, IF_ACMPEQ, IF_ACMPNE -> frame.replace(2, 0);
            case DUP -> frame.reorder(1, 0, 0);
            case DUP_X1 -> frame.reorder(2, 1, 0, 1);
            case DUP_X2 -> frame.reorder(3, 2, 0, 1, 2);
            case DUP2 -> frame.reorder(2, 0, 1, 0, 1);
            case DUP2_X1 -> frame.reorder(3, 1, 2, 0, 1, 2);
            case DUP2_X2 -> frame.reorder(4, 2, 3, 0, 1, 2, 3);
            case SWAP -> frame.reorder(2, 1, 0);
            default -> {} // A cast keeps its value, and the others leave the stack alone or end the method.
        }
    }

    private static int slots(ClassDesc type) {
        return TypeKind.from(type).slotSize();
    }

    private static int parameterSlots(MethodTypeDesc method) {
        return method.parameterList().stream().mapToInt(CallsWithBean::slots).sum();
    }

    /** Which slots have the bean before one instruction. A {@code long} or {@code double} takes two. */
    private static final class Frame {
        private final BitSet locals = new BitSet();
        private final BitSet stack = new BitSet();
        private int depth;

        Frame(BitSet locals) {
            this.locals.or(locals);
        }

        Frame copy() {
            Frame copy = new Frame(locals);
            copy.stack.or(stack);
            copy.depth = depth;
            return copy;
        }

        /** A handler's stack has only the exception. */
        Frame inHandler() {
            Frame handler = new Frame(locals);
            handler.depth = 1;
            return handler;
        }

        /** Returns whether this frame has changed. */
        boolean intersect(Frame other) {
            int before = locals.cardinality() + stack.cardinality();
            locals.and(other.locals);
            stack.and(other.stack);
            return locals.cardinality() + stack.cardinality() < before;
        }

        BitSet pop(int count) {
            depth -= count;
            BitSet popped = stack.get(depth, depth + count);
            stack.clear(depth, depth + count);
            return popped;
        }

        /** None of the pushed slots has the bean. */
        void replace(int popped, int pushed) {
            pop(popped);
            depth += pushed;
        }

        /** Pops {@code count} slots, and pushes those with the given indexes. The deepest one has index 0. */
        void reorder(int count, int... indexes) {
            BitSet popped = pop(count);
            for (int index : indexes) {
                stack.set(depth++, popped.get(index));
            }
        }

        void load(int slot, int size) {
            stack.set(depth, locals.get(slot));
            depth += size;
        }

        void store(int slot, int size) {
            locals.set(slot, slot + size, pop(size).get(0));
        }
    }
}
