// Package tier lets a test declare when it runs and what it needs. The declaration is the test's first statement:
//
//	func TestFrontDoorDNS(t *testing.T) {
//		tier.Accept(t, tier.Root, "bind9")
//
// A test without a declaration is quick, and runs in make test. A declared test runs only if the option -run selects it.
// internal/tools/runtests reads the declarations from the source, and names the tests of one tier.
package tier

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// The keys of the attributes that tell the runner why a test was skipped. Any other skip fails CI.
const (
	OtherTierKey = "other-tier"
	ExcusedKey   = "excused"
)

// CI declares a test that every change must pass, but that takes seconds or starts real agents.
func CI(t testing.TB, needs ...Need) {
	t.Helper()
	declare(t, "make test-ci", needs)
}

// Accept declares a test that takes minutes, and must pass on the sources of each release.
func Accept(t testing.TB, needs ...Need) {
	t.Helper()
	declare(t, "make accept", needs)
}

// Rotating declares a test of a language, a virtual machine or a large size. These take turns in make accept, and each must
// pass once between two releases.
func Rotating(t testing.TB, needs ...Need) {
	t.Helper()
	declare(t, "make accept", needs)
}

func declare(t testing.TB, target string, needs []Need) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" {
		t.Attr(OtherTierKey, target)
		t.Skipf("it runs in %s, or when -run names it", target)
	}
	Needs(t, needs...)
}

// Excuse skips a test for a reason that neither root nor a package can lift, such as a feature that the kernel lacks.
// The skip is reported, but does not fail CI.
func Excuse(t testing.TB, reason string) {
	t.Helper()
	t.Attr(ExcusedKey, "true")
	t.Skip(reason)
}

// Seed returns the seed of a test's random choices, and logs it. It is that of the property tests, which make's variable SEED sets.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("RAPID_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatalf("the seed must be a number: %v", err)
	}
	if seed == 0 {
		seed = 1 + rand.Uint64N(1<<32)
	}
	t.Logf("SEED=%d repeats this test's random choices", seed)
	return seed
}
