package components

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/loop"
)

var given = []string{"broker", "liveness", "autoscaler", "alerts"}

func TestEachComponentIsLeftOutByItsOwnName(t *testing.T) {
	for _, c := range List(Config{}, given...) {
		rest := List(Config{}, append(given, c.Name())...)
		if slices.ContainsFunc(rest, func(other loop.Component) bool { return other.Name() == c.Name() }) {
			t.Errorf("%s is listed, want it left out", c.Name())
		}
	}
}

func TestNothingIsLeftOutSilently(t *testing.T) {
	for name, without := range map[string][]string{"a missing component": given[1:], "an unknown name": append(given, "mistyped")} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("it was accepted, want a panic")
				}
			}()
			List(Config{}, without...)
		})
	}
}
