// Package timeline has the commands that tell what has happened: timeline and audit.
package timeline

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/timeline"
)

// Timeline is `steppe timeline`.
var Timeline = &base.Command{
	Name: "timeline", Synopsis: "Show who has changed what, and what the cluster did about it", Args: "[APP]", MaxArgs: 1,
	Long: "It lists changes with their authors, releases, crashes, moves, machines that came and went, alerts and backups. Repeats are folded " +
		"into one line. APP is an app, a job or a service, and may have been purged.\n\n" +
		"Without APP and -node it shows the whole cluster, and leaves out instances that merely started or stopped.",
	Example: "steppe timeline\nsteppe timeline shop -since 2d\nsteppe timeline -node w2 -since 'tue 02:00' -until 'tue 04:00'",
	New:     func() base.Runner { return &show{} },
}

// span has the options that select a time.
type span struct {
	base.DataOptions
	since, until string
	limit        int
}

func (s *span) flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.StringVar(&s.since, "since", "", "Begin at this `time`, such as "+when.Examples+". Default: a day before the end.")
	fs.StringVar(&s.until, "until", "", "End at this `time`. Default: now.")
	fs.IntVar(&s.limit, "limit", timeline.DefaultLimit, "Show at most this `number` of lines, the newest.")
}

func (s *span) read() (timeline.Range, error) {
	now := time.Now()
	moment := func(name, text string) (int64, error) {
		if text == "" {
			return 0, nil
		}
		t, err := when.Parse(text, now)
		if err != nil {
			return 0, model.Errorf(model.CodeInvalid, "-%s: %w", name, err)
		}
		return max(t.UnixNano(), 1), nil
	}
	since, sinceErr := moment("since", s.since)
	until, untilErr := moment("until", s.until)
	return timeline.Range{Since: since, Until: until, Limit: s.limit}, cmp.Or(sinceErr, untilErr)
}

func sayCut(o *base.IO, at int64) {
	if at != 0 {
		exact := time.Unix(0, at).Format(time.RFC3339Nano) // a whole second may hold more lines than the limit
		o.Say("There is more: some lines up to %s are left out. To see them, raise -limit, or add -until %s", stamp(at), exact)
	}
}

func stamp(at int64) string { return time.Unix(0, at).Format("Mon Jan _2 15:04:05") }

// quoted returns a time as an argument of a command.
func quoted(at int64) string { return time.Unix(0, at).Format("'" + time.DateTime + "'") }

type show struct {
	span
	node, kinds string
}

func (s *show) Flags(fs *flag.FlagSet) {
	s.flags(fs)
	fs.StringVar(&s.node, "node", "", "Show only what has happened on the node with this `name` or ID.")
	fs.StringVar(&s.kinds, "kind", "", "Show only these `kinds` of event, separated by commas: "+strings.Join(timeline.Kinds, ", ")+".")
}

func (s *show) Run(ctx context.Context, o *base.IO, args []string) error {
	span, err := s.read()
	if err != nil {
		return err
	}
	query := timeline.Query{Range: span, Node: s.node}
	if s.kinds != "" {
		query.Kinds = strings.Split(s.kinds, ",")
	}
	namespace := cmp.Or(o.Client.Config().Namespace, model.AllNamespaces)
	if len(args) > 0 {
		query.App, namespace = args[0], o.Client.Config().Namespace
	}
	out, err := o.Client.Timeline(ctx, query, &api.Query{Namespace: namespace})
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, out); done {
		return err
	}
	if len(out.Events) == 0 {
		o.Say("Nothing is recorded from %s to %s. To look further back, give -since 7d.", stamp(out.Since), stamp(out.Until))
	}
	if rows := rows(out, namespace == model.AllNamespaces); len(rows) > 0 {
		o.Table([]string{"Time", "By", "What"}, rows)
	}
	sayCut(o, out.CutAt)
	sayNext(o, out, query.App == "")
	return nil
}

// rows puts the gaps among the events.
func rows(t *timeline.Timeline, everywhere bool) (rows [][]string) {
	gaps := t.Gaps
	gapsBefore := func(at int64) {
		for ; len(gaps) > 0 && gaps[0].From <= at; gaps = gaps[1:] {
			g := gaps[0]
			rows = append(rows, []string{stamp(max(g.From, t.Since)), "-", fmt.Sprintf("(nothing is known until %s, because %s)", stamp(g.To), g.Reason)})
		}
	}
	for _, e := range t.Events {
		gapsBefore(e.Time)
		rows = append(rows, []string{stamp(e.Time), cmp.Or(e.Author, "steppe"), sentence(&e, everywhere)})
		for line := range strings.Lines(e.Output) {
			rows = append(rows, []string{"", "", "  | " + strings.TrimSuffix(line, "\n")})
		}
	}
	gapsBefore(t.Until)
	return rows
}

func sentence(e *timeline.Event, everywhere bool) string {
	text := e.Subject + " " + e.Text
	if everywhere && e.Namespace != "" && e.Namespace != model.DefaultNamespace {
		text = e.Namespace + ": " + text
	}
	if e.Reason != "" {
		text += `  "` + e.Reason + `"`
	}
	last := stamp(e.Until)
	if day := len("Mon Jan _2 "); last[:day] == stamp(e.Time)[:day] {
		last = last[day:]
	}
	if e.Count > max(1, e.Instances) {
		text += fmt.Sprintf("  (%d times until %s)", e.Count, last)
	} else if e.Until-e.Time >= int64(10*time.Second) {
		text += "  (until " + last + ")"
	}
	return text
}

// sayNext suggests commands for the first crash, or else the first other problem, which often is the cause of the rest.
func sayNext(o *base.IO, t *timeline.Timeline, ofSeveral bool) {
	i := slices.IndexFunc(t.Events, func(e timeline.Event) bool { return e.Problem && e.AllocID != "" })
	if i < 0 {
		i = slices.IndexFunc(t.Events, func(e timeline.Event) bool { return e.Problem })
	}
	if i < 0 {
		return
	}
	e := t.Events[i]
	o.Say("\nTo look closer at %s:", stamp(e.Time))
	if e.App != "" && ofSeveral {
		o.Say("  steppe timeline %s -since %s", base.InNamespace(e.Namespace, e.App), quoted(t.Since))
	}
	if e.Job != "" {
		o.Say("  steppe logs %s -since %s -until %s",
			base.InNamespace(e.Namespace, e.Job), quoted(e.Time-int64(5*time.Minute)), quoted(e.Time+int64(time.Minute)))
	}
	o.Say("  steppe ps %s %s", base.InNamespace(e.Namespace, "-at"), quoted(min(e.Time+int64(time.Second), t.Until)))
}
