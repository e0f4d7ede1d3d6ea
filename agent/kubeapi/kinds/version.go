package kinds

import "strconv"

// A resourceVersion is twice the index of a log entry. The odd number before it marks a watch event that is followed
// by more of the same entry, from which a watch therefore cannot resume.

// Version returns the resourceVersion of the state after the log entry at index.
func Version(index uint64) string { return strconv.FormatUint(2*index, 10) }

// PartialVersion returns the resourceVersion of an event that is not the last of the entry at index.
func PartialVersion(index uint64) string { return strconv.FormatUint(2*index-1, 10) }

// ParseVersion returns the index of a resourceVersion, and whether it is a PartialVersion.
func ParseVersion(version string) (index uint64, partial bool, err error) {
	n, err := strconv.ParseUint(version, 10, 63)
	return (n + 1) / 2, n%2 == 1, err
}
