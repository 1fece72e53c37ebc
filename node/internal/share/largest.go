package share

// Largest returns the namespace that holds most, or "" if none holds anything. Of
// equals it returns the first by name.
func Largest(held map[string]int64) (namespace string) {
	var most int64
	for name, amount := range held {
		if amount > most || amount == most && name < namespace {
			namespace = name
			most = amount
		}
	}
	return namespace
}
