package function

// ValidName reports whether Lambda allows a name for a function.
func ValidName(name string) bool { return functionName.MatchString(name) }
