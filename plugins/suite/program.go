package suite

import (
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/hint"
)

// Program describes what a task, or a command executed in one, should do. Drivers that run commands use Shell;
// others translate the fields in their own way.
//
// The program writes Stdout and Stderr, copies its input to its output if Cat is set, keeps running for RunFor,
// and exits with ExitCode.
type Program struct {
	// Name is a short label for the program.
	Name string
	// Missing means that the program does not exist, so starting it must fail.
	Missing bool
	// Stdout and Stderr are written at once.
	Stdout, Stderr string
	// Greet makes the program print its environment variable GREETING.
	Greet bool
	// Cat copies stdin to stdout until its end.
	Cat bool
	// Terminal prints "terminal" if stdin is a terminal, and otherwise "no terminal".
	Terminal bool
	// RunFor is how long the program keeps running.
	RunFor time.Duration
	// ExitCode is the code of a normal exit.
	ExitCode int
	// OnSignal maps signals ("TERM", "USR1") to exit codes, or to Ignore.
	OnSignal map[string]int
	// Child makes the program start a background process that prints "tick" continuously.
	Child bool
}

// Ignore, as a value in Program.OnSignal, makes the program ignore the signal.
const Ignore = -1

// ready is what a program prints once it handles signals. It is a whole line, because some runtimes pass on no less.
const ready = "ready\n"

// forever is a duration longer than any test case waits.
const forever = 10 * time.Minute

// Shell is the program as a POSIX shell script.
func (p Program) Shell() string {
	var s strings.Builder
	for signal, code := range p.OnSignal {
		if code == Ignore {
			fmt.Fprintf(&s, "trap '' %s\n", signal)
		}
	}
	// The children start before the handlers are set. A new child has its parent's handlers for a moment,
	// and would swallow a signal that is meant to end it.
	if p.Child {
		s.WriteString("(while :; do echo tick; sleep 0.05; done) &\n")
	}
	if p.RunFor > 0 {
		// Sleep in the background, so that the shell runs signal traps immediately.
		fmt.Fprintf(&s, "sleep %.3f & nap=$!\n", p.RunFor.Seconds())
	}
	for signal, code := range p.OnSignal {
		if code != Ignore {
			fmt.Fprintf(&s, "trap 'kill $nap 2>/dev/null; exit %d' %s\n", code, signal)
		}
	}
	if p.Stdout != "" {
		fmt.Fprintf(&s, "printf %%s %s\n", hint.Quote(p.Stdout))
	}
	if p.Stderr != "" {
		fmt.Fprintf(&s, "printf %%s %s >&2\n", hint.Quote(p.Stderr))
	}
	if p.Greet {
		s.WriteString("printf %s \"$GREETING\"\n")
	}
	if p.Terminal {
		s.WriteString("if [ -t 0 ]; then echo terminal; else echo no terminal; fi\n")
	}
	if p.Cat {
		s.WriteString("cat\n")
	}
	if p.RunFor > 0 {
		s.WriteString("wait $nap\n")
	}
	fmt.Fprintf(&s, "exit %d\n", p.ExitCode)
	return s.String()
}
