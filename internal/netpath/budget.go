package netpath

import (
	"time"

	"golang.org/x/time/rate"
)

const (
	// budgetBurst and budgetRate are in bytes of echoes in each direction, and in such bytes per second.
	budgetBurst = 32 << 20
	budgetRate  = 1 << 20
)

// A Budget limits the echoes of one process, so that late responses can't multiply its traffic. Half of it is reserved for
// the first echoes of new measurements. The zero value has no bytes. Its methods may be called concurrently.
type Budget struct{ bytes rate.Limiter }

// NewBudget returns a full budget.
func NewBudget() *Budget { return &Budget{*rate.NewLimiter(budgetRate, budgetBurst)} }

// Admit takes the bytes for the shortest measurement of this many paths from the budget, and reports whether it had them.
func (b *Budget) Admit(paths int) bool { return b.bytes.AllowN(time.Now(), paths*MinMeasurement) }

// HasSpare reports whether the budget has more than its reserve.
func (b *Budget) HasSpare() bool { return b.bytes.Tokens() > budgetBurst/2 }

// spendSpare pays for an echo that only makes a measurement more exact, and reports whether it could.
func (b *Budget) spendSpare(bytes int) bool { return b.HasSpare() && b.bytes.AllowN(time.Now(), bytes) }
