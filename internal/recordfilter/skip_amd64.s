#include "textflag.h"

// PAIRS sets a bit of out for each of 16 indexes from AX+at on that has the pair. It needs only SSE2.
#define PAIRS(at, out) \
	MOVOU    at(SI)(AX*1), X3 \
	MOVOU    at(DI)(AX*1), X4 \
	POR      X2, X3 \
	POR      X2, X4 \
	PCMPEQB  X0, X3 \
	PCMPEQB  X1, X4 \
	PAND     X4, X3 \
	PMOVMSKB X3, out

// func skipToPair(xs, ys []byte, x, y uint64) int
TEXT ·skipToPair(SB), NOSPLIT, $0-72
	MOVQ       xs_base+0(FP), SI
	MOVQ       ys_base+24(FP), DI
	MOVQ       ys_len+32(FP), CX
	MOVQ       x+48(FP), X0
	MOVQ       y+56(FP), X1
	MOVQ       $0x2020202020202020, DX // the bit for the case
	MOVQ       DX, X2
	PUNPCKLQDQ X0, X0
	PUNPCKLQDQ X1, X1
	PUNPCKLQDQ X2, X2
	POR        X2, X0
	POR        X2, X1
	XORQ       AX, AX
	SUBQ       $32, CX                 // the start of the last block
	JLT        done

block:
	PAIRS(0, DX)
	PAIRS(16, BX)
	SHLL $16, BX
	ORL  BX, DX
	JNZ  found
	ADDQ $32, AX
	CMPQ AX, CX
	JLE  block
	CMPQ AX, ys_len+32(FP)
	JEQ  done
	MOVQ CX, AX            // the last block overlaps the previous one
	JMP  block

found:
	BSFL DX, DX
	ADDQ DX, AX

done:
	MOVQ AX, ret+64(FP)
	RET
