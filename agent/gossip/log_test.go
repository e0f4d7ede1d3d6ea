package gossip

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// What every restart brings is no warning.
func TestRefutationsAreUsual(t *testing.T) {
	for line, want := range map[string]string{
		"[WARN] memberlist: Refuting an alive message for 'a' (10.0.0.1:4648) meta:([1 159 2] VS [1 159]), " +
			"vsn:([1 5] VS [1 5])": `level=INFO msg="Refuting an alive message for 'a' (10.0.0.1:4648)"`,
		"[WARN] memberlist: Refuting a suspect message (from: b)": `level=INFO msg="Refuting a suspect message (from: b)"`,
		"[WARN] memberlist: Refuting a dead message (from: b)":    `level=WARN msg="Refuting a dead message (from: b)"`,
	} {
		var out bytes.Buffer
		newLogger(slog.New(slog.NewTextHandler(&out, nil))).Print(line)
		if !strings.HasSuffix(strings.TrimSpace(out.String()), want) {
			t.Errorf("%s: %s", line, &out)
		}
	}
}

func TestLinesAboutANATAreNotRepeated(t *testing.T) {
	var out bytes.Buffer
	l := newLogger(slog.New(slog.NewTextHandler(&out, nil)))
	for _, peer := range []string{"a", "b", "a", "b"} {
		l.Printf("[WARN] memberlist: Was able to connect to %s over TCP but UDP probes failed, network may be misconfigured", peer)
		l.Printf("[INFO] memberlist: Suspect %s has failed, no acks received", peer)
		l.Printf("[INFO] memberlist: Marking %s as failed, suspect timeout reached (0 peer confirmations)", peer)
	}
	if text := out.String(); strings.Count(text, "level=WARN") != 1 || strings.Count(text, "level=INFO") != 4 || !strings.Contains(text, "behind a NAT") {
		t.Error(text)
	}
}
