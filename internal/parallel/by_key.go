package parallel

import "errors"

// ByKey calls f for all keys at once. It returns the results of the calls that have succeeded, and the errors of the others.
func ByKey[K comparable, V any](keys []K, f func(K) (V, error)) (map[K]V, error) {
	values, errs := make([]V, len(keys)), make([]error, len(keys))
	Each(keys, len(keys), func(i int, key K) { values[i], errs[i] = f(key) })
	results := make(map[K]V, len(keys))
	for i, key := range keys {
		if errs[i] == nil {
			results[key] = values[i]
		}
	}
	return results, errors.Join(errs...)
}
