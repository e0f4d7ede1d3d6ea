package base

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/loss"
)

// outlookPatience is short, because the outlook only adds to what a command is for.
const outlookPatience = 2 * time.Second

// Outlook returns what the loss of each machine would cost. It is empty if no leader tells in time.
func (o *IO) Outlook(ctx context.Context) *loss.Outlook {
	out, _ := o.tryOutlook(ctx)
	return out
}

func (o *IO) tryOutlook(ctx context.Context) (out *loss.Outlook, known bool) {
	ctx, cancel := context.WithTimeout(ctx, outlookPatience)
	defer cancel()
	out, err := o.Client.Forecasts().Losses(ctx)
	if err != nil || !o.client.At.IsZero() {
		return &loss.Outlook{}, false
	}
	return out, true
}

// RiskText describes a risk, with its cure on a second line.
func RiskText(m loss.Machine, r loss.Risk) string {
	text := Clean("if " + m.Name + " is lost: " + r.Text)
	if r.Cure != "" {
		text += "\n  cure: " + Clean(r.Cure)
	}
	return text
}

// watchRisks returns a function that warns of the risks that have arisen since. It is silent in a cluster of one machine, where
// everything depends on that.
func (o *IO) watchRisks() (warn func()) {
	before, known := o.tryOutlook(context.Background())
	if !known || before.Count == 1 {
		return func() {}
	}
	return func() {
		for _, line := range seq.Abridge(newRisks(before, o.Outlook(context.Background())), 3) {
			o.Say("Warning: %s", line)
		}
	}
}

// newRisks describes the risks that are of a new kind for their app. One that has only moved to another machine is not new.
func newRisks(before, after *loss.Outlook) (lines []string) {
	type kind struct {
		namespace, app string
		harm           loss.Harm
		down           bool
	}
	known := map[kind]bool{}
	for _, m := range before.Machines {
		for _, r := range m.Risks {
			for _, down := range []bool{r.Down, false} { // what is less bad is no news either
				known[kind{r.Namespace, r.App, r.Harm, down}] = true
				if r.Harm == loss.Total {
					known[kind{r.Namespace, r.App, loss.Recent, down}] = true
				}
			}
		}
	}
	for _, m := range after.Machines {
		for _, r := range m.Risks {
			// The cluster's own risk already says what a missing leader means for every app.
			if k := (kind{r.Namespace, r.App, r.Harm, r.Down}); !known[k] && (r.Harm != loss.NoLeader || r.App == "") {
				known[k] = true
				lines = append(lines, RiskText(m, r))
			}
		}
	}
	return lines
}
