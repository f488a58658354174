// Package typo recognizes misspelt names.
package typo

// Between reports whether two words differ in at most one letter, or in the order of two neighbouring letters.
func Between(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	differInOneLetter := len(a) <= 1 && len(b) <= 1
	areSwapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return differInOneLetter || areSwapped
}
