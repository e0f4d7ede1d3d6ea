package kinds

import "strconv"

// A resourceVersion is twice the index of a Raft log entry. If one entry causes several watch events, all but the last get the
// odd number just below. A watch cannot resume from an odd version, because it lies in the middle of an entry.

// Version returns the resourceVersion of the state after the log entry at index.
func Version(index uint64) string { return strconv.FormatUint(2*index, 10) }

// PartialVersion returns the resourceVersion for a watch event of the log entry at index when more events of that entry follow.
func PartialVersion(index uint64) string { return strconv.FormatUint(2*index-1, 10) }

// ParseVersion returns the index of a resourceVersion, and whether it is a PartialVersion.
func ParseVersion(version string) (index uint64, partial bool, err error) {
	n, err := strconv.ParseUint(version, 10, 63)
	return (n + 1) / 2, n%2 == 1, err
}
