//! An interpreter for the instruction set of BPF (RFC 9669), as far as the compiler emits it for CPU version 3.

use anyhow::{Context as _, Result, bail, ensure};
use aya_obj::generated::{BPF_PSEUDO_CALL, BPF_PSEUDO_FUNC, BPF_PSEUDO_MAP_VALUE, bpf_insn};

use super::kernel::Kernel;

/// Maximum number of instructions for one packet. More are an error.
const MAX_STEPS: u64 = 1_000_000;
const STACK_BYTES: u64 = 512;
/// Maximum depth of calls, as in the kernel.
const MAX_FRAMES: u64 = 8;
/// The helper `bpf_loop`, which calls back into the program.
const LOOP: i32 = 181;

mod class {
    pub(super) const WIDE_CONSTANT: u8 = 0;
    pub(super) const LOAD: u8 = 1;
    pub(super) const STORE_CONSTANT: u8 = 2;
    pub(super) const STORE: u8 = 3;
    pub(super) const ARITHMETIC32: u8 = 4;
    pub(super) const JUMP: u8 = 5;
    pub(super) const JUMP32: u8 = 6;
    pub(super) const ARITHMETIC: u8 = 7;
}
const CALL: u8 = 0x85;
const EXIT: u8 = 0x95;
const TO_BIG_ENDIAN: u8 = 0xdc;
const ATOMIC: u8 = 0xdb;
const COMPARE_EXCHANGE: i32 = 0xf1;

type Registers = [u64; 11];

/// A linked program with its surroundings.
pub(super) struct Machine {
    code: Vec<bpf_insn>,
    pub(super) kernel: Kernel,
    stack_end: u64,
    steps: u64,
}

impl Machine {
    pub(super) fn new(code: Vec<bpf_insn>, mut kernel: Kernel) -> Self {
        let bytes = MAX_FRAMES * STACK_BYTES;
        let stack_end = kernel.memory.add(&vec![0; bytes as usize]) + bytes;
        Self {
            code,
            kernel,
            stack_end,
            steps: 0,
        }
    }

    /// Runs the program, and returns its result and the number of executed instructions.
    pub(super) fn run(&mut self, context: u64) -> Result<(u32, u64)> {
        self.steps = 0;
        let result = self.call(0, &[context], self.stack_end)?;
        Ok((result as u32, self.steps))
    }

    fn call(&mut self, mut next: usize, arguments: &[u64], frame: u64) -> Result<u64> {
        let mut registers = Registers::default();
        registers[1..=arguments.len()].copy_from_slice(arguments);
        registers[10] = frame;
        loop {
            self.steps += 1;
            ensure!(self.steps <= MAX_STEPS, "the program does not end");
            let instruction = *self.code.get(next).context("a jump leaves the program")?;
            if instruction.code == EXIT {
                return Ok(registers[0]);
            }
            next += 1;
            next = next.wrapping_add_signed(self.step(instruction, next, &mut registers)?.into());
        }
    }

    /// Executes an instruction, and returns the number of further ones to skip.
    fn step(
        &mut self,
        instruction: bpf_insn,
        next: usize,
        registers: &mut Registers,
    ) -> Result<i16> {
        let bpf_insn { code, off, imm, .. } = instruction;
        let to = usize::from(instruction.dst_reg());
        let (target, source) = (registers[to], registers[usize::from(instruction.src_reg())]);
        let constant = i64::from(imm).cast_unsigned();
        let operand = if code & 8 == 0 { constant } else { source };
        let bytes = [4, 2, 1, 8][usize::from(code >> 3 & 3)];
        let at = |base: u64| base.wrapping_add_signed(off.into());
        let memory = &mut self.kernel.memory;
        match (code, code & 7) {
            (CALL, _) => registers[0] = self.call_from(instruction, next, registers)?,
            (TO_BIG_ENDIAN, _) => registers[to] = target.swap_bytes() >> (64 - imm),
            (ATOMIC, _) => {
                ensure!(imm == COMPARE_EXCHANGE, "unknown atomic operation {imm:#x}");
                let found = memory.load(at(target), bytes)?;
                // An exchange that fails takes the cache line for writing too.
                let next = if found == registers[0] { source } else { found };
                memory.store(at(target), bytes, next)?;
                registers[0] = found;
            }
            (_, class::WIDE_CONSTANT) => {
                registers[to] = self.wide_constant(instruction, next)?;
                return Ok(1);
            }
            (_, class::LOAD) => registers[to] = memory.load(at(source), bytes)?,
            (_, class::STORE_CONSTANT) => memory.store(at(target), bytes, constant)?,
            (_, class::STORE) => memory.store(at(target), bytes, source)?,
            (_, class::ARITHMETIC) => registers[to] = calculate(code, target, operand, 64)?,
            (_, class::ARITHMETIC32) => registers[to] = calculate(code, target, operand, 32)?,
            (_, class::JUMP) if holds(code, target, operand)? => return Ok(off),
            (_, class::JUMP32) if holds(code, target << 32, operand << 32)? => return Ok(off),
            _ => {}
        }
        Ok(0)
    }

    fn wide_constant(&mut self, instruction: bpf_insn, next: usize) -> Result<u64> {
        let [low, high] =
            [instruction.imm, self.code[next].imm].map(|half| u64::from(half.cast_unsigned()));
        Ok(match instruction.src_reg().into() {
            BPF_PSEUDO_MAP_VALUE => self.kernel.look_up(low, &[0; 4])? + high,
            BPF_PSEUDO_FUNC => next.wrapping_add_signed(instruction.imm as isize) as u64,
            _ => high << 32 | low,
        })
    }

    fn call_from(
        &mut self,
        instruction: bpf_insn,
        next: usize,
        registers: &Registers,
    ) -> Result<u64> {
        let frame = registers[10] - STACK_BYTES;
        if u32::from(instruction.src_reg()) == BPF_PSEUDO_CALL {
            return self.call(
                next.wrapping_add_signed(instruction.imm as isize),
                &registers[1..=5],
                frame,
            );
        }
        if instruction.imm != LOOP {
            return self
                .kernel
                .help(instruction.imm, registers[1], registers[2]);
        }
        let [_, turns, function, state, ..] = *registers;
        for turn in 0..turns {
            if self.call(function as usize, &[turn, state], frame)? != 0 {
                return Ok(turn + 1);
            }
        }
        Ok(turns)
    }
}

fn calculate(code: u8, left: u64, right: u64, bits: u64) -> Result<u64> {
    let unused = 64 - bits;
    let mask = u64::MAX >> unused;
    let (left, right) = (left & mask, right & mask);
    let result = match code >> 4 {
        0x0 => left.wrapping_add(right),
        0x1 => left.wrapping_sub(right),
        0x2 => left.wrapping_mul(right),
        0x3 => left.checked_div(right).unwrap_or(0),
        0x4 => left | right,
        0x5 => left & right,
        0x6 => left << (right % bits),
        0x7 => left >> (right % bits),
        0x8 => left.wrapping_neg(),
        0x9 => left.checked_rem(right).unwrap_or(left),
        0xa => left ^ right,
        0xb => right,
        0xc => ((left << unused).cast_signed() >> (unused + right % bits)).cast_unsigned(),
        _ => bail!("unknown instruction {code:#x}"),
    };
    Ok(result & mask)
}

fn holds(code: u8, left: u64, right: u64) -> Result<bool> {
    let signed = left.cast_signed().cmp(&right.cast_signed());
    Ok(match code >> 4 {
        0x0 => true,
        0x1 => left == right,
        0x2 => left > right,
        0x3 => left >= right,
        0x4 => left & right != 0,
        0x5 => left != right,
        0x6 => signed.is_gt(),
        0x7 => signed.is_ge(),
        0xa => left < right,
        0xb => left <= right,
        0xc => signed.is_lt(),
        0xd => signed.is_le(),
        _ => bail!("unknown instruction {code:#x}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(program: &[(u8, u8, u8, i16, i32)]) -> Result<(u32, u64)> {
        let code = program.iter().map(|&(code, to, from, off, imm)| bpf_insn {
            code,
            _bitfield_1: bpf_insn::new_bitfield_1(to, from),
            off,
            imm,
        });
        Machine::new(code.collect(), Kernel::new(Vec::new())).run(10)
    }

    #[test]
    fn every_turn_of_a_loop_in_a_function_is_counted() {
        let sum = [
            (CALL, 0, 1, 0, 1),
            (EXIT, 0, 0, 0, 0),
            (0x0f, 0, 1, 0, 0),  // r0 += r1
            (0x04, 1, 0, 0, -1), // w1 += -1
            (0x66, 1, 0, -3, 0), // if w1 s> 0 goto -3
            (EXIT, 0, 0, 0, 0),
        ];
        assert_eq!(run(&sum).unwrap(), (55, 33));
    }

    #[test]
    fn an_endless_loop_is_an_error() {
        let error = run(&[(0x05, 0, 0, -1, 0)]).unwrap_err();
        assert_eq!(error.to_string(), "the program does not end");
    }
}
