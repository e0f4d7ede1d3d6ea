package alerts

import (
	"context"
	"flag"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

var silenceCommand = &base.Command{
	Name: "alert silence", Synopsis: "Hold back the notifications of alerts for a while", Args: "[ALERT]", MaxArgs: 1,
	Long: "ALERT is the id of an alert, or a prefix of it. Or select alerts with -job, -node and -kind, which also covers those that begin later.\n\n" +
		"A silenced alert is still listed. If it still fires when the silence is over, it is sent then. " +
		"Receivers that were told of its beginning are told of its end in any case.",
	Example: "steppe alert silence 8f3a\nsteppe alert silence -job web -for 30m\nsteppe alert silence -node n3 -for 24h -comment \"new disk\"",
	New:     func() base.Runner { return &silence{} },
}

type silence struct {
	api.SilenceRequest
	lasts time.Duration
	all   bool
}

func (s *silence) Flags(fs *flag.FlagSet) {
	fs.DurationVar(&s.lasts, "for", 2*time.Hour, "The `time` for which the silence lasts.")
	fs.StringVar(&s.JobID, "job", "", "Silence the alerts of this `job`.")
	fs.StringVar(&s.NodeID, "node", "", "Silence the alerts of this `node`.")
	fs.StringVar(&s.Kind, "kind", "", "Silence the alerts of this `kind`, such as crash_loop.")
	fs.BoolVar(&s.all, "all", false, "Silence all alerts of the namespace; with -namespace '*', those of the whole cluster.")
	fs.StringVar(&s.Comment, "comment", "", "A `text` that says why.")
}

func (s *silence) Run(ctx context.Context, o *base.IO, args []string) error {
	s.AlertID, s.For = strings.Join(args, ""), s.lasts.String()
	if selects := s.AlertID+s.JobID+s.NodeID+s.Kind != ""; selects == s.all {
		return model.Errorf(model.CodeInvalid, "say what to silence: either an alert's id, or -job, -node or -kind, or -all")
	}
	var q api.Query
	if s.JobID != "" {
		job, err := o.Job(ctx, s.JobID)
		if err != nil {
			return err
		}
		s.JobID, q.Namespace = job.ID, job.Namespace
	}
	if s.NodeID != "" {
		node, err := o.Node(ctx, s.NodeID)
		if err != nil {
			return err
		}
		s.NodeID = node.ID
	}
	made, err := o.Client.Alerts().Silence(ctx, &s.SilenceRequest, &q)
	if err != nil {
		return err
	}
	o.Say("Silenced %s until %s. To undo: steppe alert silence delete %s",
		base.Clean(covers(made)), base.Time(time.Unix(0, made.Until)), base.ShortID(made.ID, false))
	return nil
}

// covers says which alerts a silence selects.
func covers(s *alert.Silence) string {
	if s.AlertID != "" {
		return "alert " + base.ShortID(s.AlertID, false)
	}
	text := "all alerts"
	if s.Kind != "" {
		text = s.Kind + " alerts"
	}
	if s.JobID != "" {
		text += " of job " + s.JobID
	}
	if s.NodeID != "" {
		text += " of node " + base.ShortID(s.NodeID, false)
	}
	if s.Namespace != model.AllNamespaces {
		text += " in namespace " + s.Namespace
	}
	return text
}

var silenceList = &base.Command{
	Name: "alert silence list", Synopsis: "List the silences",
	Long:    "The list has the silences of all namespaces that you may read, unless you name one, and those of the cluster.",
	Example: "steppe alert silence list",
	New: base.WithData(func(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
		silences, _, err := o.Client.Alerts().Silences(ctx, everywhere(o))
		if err != nil {
			return err
		}
		if done, err := o.Data(data, silences); done {
			return err
		}
		o.TableOr("No silences.", []string{"ID", "Covers", "Until", "Comment"}, base.Rows(silences, func(s *alert.Silence) []string {
			return []string{base.ShortID(s.ID, data.Verbose), covers(s), base.Time(time.Unix(0, s.Until)), base.Dash(s.Comment)}
		}))
		return nil
	}),
}

var silenceRemove = &base.Command{
	Name: "alert silence delete", Synopsis: "End a silence", Args: "SILENCE", MinArgs: 1, MaxArgs: 1,
	Long:    "SILENCE is the id of a silence, or a prefix of it. The alerts that it has held back are sent if they still fire.",
	Example: "steppe alert silence delete 5c1e",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		if err := o.Client.Alerts().RemoveSilence(ctx, args[0]); err != nil {
			return err
		}
		o.Say("Removed the silence.")
		return nil
	}),
}
