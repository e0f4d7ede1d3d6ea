// Package top is the command that shows jobs, instances and nodes live in a terminal.
//
// A feed (feed.go) keeps one list current and turns it into a table (rows.go). The model (model.go, keys.go) holds what the
// user has chosen, and view.go draws the rows that fit the screen. The keys run the ordinary commands (actions.go), whose
// output goes to a pane (pane.go).
//
// Invariants:
//   - Text from elsewhere passes clean before it is drawn.
//   - A list that cannot be kept current is marked as old, and no action on it is offered.
//   - Nothing is written without a confirmation that names the object.
package top

import (
	"context"
	"errors"
	"runtime/debug"
	"sync"

	tea "charm.land/bubbletea/v2"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Top is "top".
var Top = &base.Command{
	Name: "top", Synopsis: "Watch jobs, instances and nodes live, and act on them", Args: "[jobs|instances|nodes]", MaxArgs: 1,
	Long: "Fills the terminal with a list that stays current, with status, CPU and memory. " +
		"Keys show the logs of the selected row, open a shell, restart, scale and explain. " +
		"The last line names the keys that your token may use, ? lists all of them, and q quits.",
	Example: "steppe top\nsteppe top nodes\nsteppe top -namespace '*' instances",
	New:     base.Plain(run),
}

func run(ctx context.Context, o *base.IO, args []string) error {
	first, err := kindNamed(args)
	if err != nil {
		return err
	}
	if base.Terminal(o.In) == nil || base.Terminal(o.Out) == nil || !o.Live {
		return model.Errorf(model.CodeInvalid,
			"top needs a terminal that it can draw on. In a script or a pipe, use steppe job status, steppe ps, steppe node status or steppe stats")
	}
	// Collect garbage less often. A long list allocates many small objects at once, and collecting meanwhile would delay the
	// first screen by a sixth.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	f := newFeed(o.Client, o.CurrentToken)
	f.show(scope{kind: first})
	running.Go(func() { f.run(ctx) })
	s := newScreen(ctx, f, &running, scope{kind: first}, newStyles(o.Colored()))
	s.suspends = hasJobControl()
	_, err = tea.NewProgram(s, tea.WithContext(ctx), tea.WithInput(o.In), tea.WithOutput(base.Raw(o.Out)), tea.WithoutSignalHandler()).Run()
	if errors.Is(err, context.Canceled) {
		return context.Canceled
	}
	return err
}

func kindNamed(args []string) (kind, error) {
	if len(args) == 0 {
		return jobs, nil
	}
	for k, name := range kindNames {
		if args[0] == name {
			return kind(k), nil
		}
	}
	return 0, model.Errorf(model.CodeInvalid, "top has no list %q: name jobs, instances or nodes", args[0])
}
