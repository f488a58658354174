package recordfilter

// skipToPair is findPair with vector instructions. x and y have their byte repeated eight times. It returns the pair's index, or
// len(ys) if there is no pair. It returns 0 if ys has fewer than 32 bytes, which leaves the search to findPair.
//
//go:noescape
func skipToPair(xs, ys []byte, x, y uint64) int
