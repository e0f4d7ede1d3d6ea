// Package alerts has the commands for alerts, their receivers and silences.
package alerts

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// Commands lists the commands of this package.
func Commands() []*base.Command {
	return []*base.Command{listCommand, notifyCommand, heartbeatCommand, testCommand, receiverList, receiverRemove, silenceCommand, silenceList, silenceRemove}
}

var listCommand = &base.Command{
	Name: "alert list", Synopsis: "List the alerts that fire, with their causes and next steps",
	Long:    "The list has the alerts of all namespaces that you may read, unless you name one, and those of nodes and servers.",
	Example: "steppe alert list\nsteppe alert list -all",
	New:     func() base.Runner { return &list{} },
}

type list struct {
	base.DataOptions
	all, check bool
}

func (l *list) Flags(fs *flag.FlagSet) {
	l.DataFlags(fs)
	fs.BoolVar(&l.all, "all", false, "Also list the alerts that have ended in the last day.")
	fs.BoolVar(&l.check, "check", false, "Exit with 1 if an alert fires, as for a monitor.")
}

func (l *list) Run(ctx context.Context, o *base.IO, _ []string) error {
	alerts, _, err := o.Client.Alerts().List(ctx, l.all, everywhere(o))
	if err != nil {
		return err
	}
	done, err := o.Data(l.DataOptions, alerts)
	if !done {
		if len(alerts) == 0 {
			o.Say("No alert fires.")
		}
		show(o, alerts, len(alerts), l.Verbose)
		warnOfReceivers(ctx, o)
	}
	if err == nil && l.check && slices.ContainsFunc(alerts, (*alert.Alert).Fires) {
		return &base.Exit{Code: base.ExitError}
	}
	return err
}

// everywhere selects all namespaces, unless the user has named one.
func everywhere(o *base.IO) *api.Query {
	return &api.Query{Namespace: cmp.Or(o.Client.Config().Namespace, model.AllNamespaces)}
}

// show prints up to limit alerts. Firing alerts come first, starting with the critical ones.
func show(o *base.IO, alerts []*alert.Alert, limit int, verbose bool) {
	rank := func(a *alert.Alert) int {
		if !a.Fires() {
			return 2
		}
		return slices.Index([]string{alert.Critical, alert.Warning}, a.Severity)
	}
	slices.SortStableFunc(alerts, func(a, b *alert.Alert) int { return rank(a) - rank(b) })
	for i, a := range alerts[:min(limit, len(alerts))] {
		if i > 0 {
			o.Print("")
		}
		subject := a.Subject
		if a.Namespace != "" && a.Namespace != model.DefaultNamespace {
			subject += " in namespace " + a.Namespace
		}
		o.Print("%s", base.Clean(fmt.Sprintf("%s  %s  %s  %s  (%s)", base.ShortID(a.ID, verbose), a.Severity, a.Kind, subject, status(a))))
		o.Print("  Cause: %s", base.Clean(a.Cause))
		if a.Fires() {
			o.Print("  Next:  %s", base.Clean(a.Next))
		}
	}
}

func status(a *alert.Alert) string {
	switch {
	case a.EndReason != "":
		return "ended " + base.Ago(a.EndedAt) + ": " + a.EndReason
	case !a.Fires():
		return "ended " + base.Ago(a.EndedAt) + " after " + base.Age(time.Duration(a.EndedAt-a.StartedAt))
	case a.SilencedUntil != 0:
		return "began " + base.Ago(a.StartedAt) + ", silenced for " + base.Age(time.Unix(0, a.SilencedUntil).Sub(base.Now()))
	}
	return "began " + base.Ago(a.StartedAt)
}

// inSummary limits the alerts that Summary shows.
const inSummary = 5

// Summary prints the firing alerts and the notification receivers that are failing, if there are any. It only supplements
// another command's output, so it prints nothing if the caller may not read them.
func Summary(ctx context.Context, o *base.IO, verbose bool) {
	if alerts, _, err := o.Client.Alerts().List(ctx, false, everywhere(o)); err == nil && len(alerts) > 0 {
		o.Title("Alerts")
		show(o, alerts, inSummary, verbose)
		if len(alerts) > inSummary {
			o.Print("\n%d more: steppe alert list", len(alerts)-inSummary)
		}
	}
	warnOfReceivers(ctx, o)
}

func warnOfReceivers(ctx context.Context, o *base.IO) {
	receivers, _, _ := o.Client.Alerts().Receivers(ctx, nil) // error ignored: only operators may read receivers
	for _, r := range receivers {
		if r.Problem != "" {
			o.Say("Warning: receiver %s of alerts is %s. To try again: steppe alert test %[1]s", base.Clean(r.Name), base.Clean(health(r)))
		}
	}
}
