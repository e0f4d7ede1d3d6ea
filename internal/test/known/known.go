// Package known is the one list of faults that a test shows and that are not yet mended. Such a test passes while it meets its
// fault, and fails once the fault is gone, so the list cannot go stale.
package known

import (
	"strings"
	"testing"
)

// Key is the attribute with which a test tells the runner that it met a known failure.
const Key = "known-failure"

// failures maps the name of a check to a text that its error contains. Any other error of that check is a new fault.
var failures = map[string]string{}

// Check fails the test if a check has an error that is not listed, or lacks the one that is.
func Check(t testing.TB, name string, err error) {
	t.Helper()
	symptom, listed := failures[name]
	switch {
	case listed && err == nil:
		t.Errorf("%q passes now: remove it from internal/test/known", name)
	case listed && strings.Contains(err.Error(), symptom):
		t.Attr(Key, name)
		t.Logf("known failure: %s: %v", name, err)
	case err != nil:
		t.Errorf("%s: %v", name, err)
	}
}
