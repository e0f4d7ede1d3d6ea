//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/operation"
)

// RebootWindow is "node reboot-window".
var RebootWindow = &base.Command{
	Name: "node reboot-window", Synopsis: "Set or show the weekly time in which machines that need a reboot get one",
	Args: "[DAY FROM-UNTIL ZONE]", MaxArgs: 3,
	Long: `In the window, the leader reboots the machines that have a new kernel or the file /run/reboot-required, one at a time, ` +
		`as steppe node reboot does. It begins none during a critical alert, or if that would take down an app that you have not accepted.
To set it, run the command as root on a server, with a management token. Without arguments, it shows the window and the machines that are due.`,
	Example: "sudo steppe node reboot-window Sun 03:00-05:00 Europe/Berlin\nsudo steppe node reboot-window -accept wiki Sat 23:00-02:00 UTC\n" +
		"steppe node reboot-window\nsudo steppe node reboot-window -off",
	New: func() base.Runner { return &windowCmd{} },
}

type windowCmd struct {
	fleet
	data   base.DataOptions
	accept base.Strings
	off    bool
}

func (c *windowCmd) Flags(fs *flag.FlagSet) {
	c.data.DataFlags(fs)
	fs.StringVar(&c.dataDir, "data-dir", "", dataDirUsage)
	fs.Var(&c.accept, "accept", "Let a reboot take down this `app`, written as APP or NAMESPACE/APP, or '*' for all. Can be repeated.")
	fs.BoolVar(&c.off, "off", false, "Delete the window. A reboot that has begun goes on.")
}

func (c *windowCmd) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	request := &msg.RebootRequest{SetsWindow: true, Token: o.CurrentToken()}
	switch {
	case len(args) == 0 && len(c.accept) == 0 && !c.off:
		return c.show(ctx, o)
	case len(args) == 3 && !c.off:
		if request.Window, err = operation.ParseRebootWindow(args[0], args[1], args[2]); err != nil {
			return err
		}
		request.Window.Accept = c.accept
	case len(args)+len(c.accept) > 0:
		return errors.New("give a day, a span and a time zone, as in Sun 03:00-05:00 Europe/Berlin, or else only -off")
	}
	if err := c.list(ctx, o); err != nil {
		return err
	}
	out, err := c.send(ctx, request)
	if err != nil {
		return err
	}
	if c.off {
		o.Say("The window is deleted.")
	} else {
		o.Say("The window is set: %s.", nextWindow(request.Window))
	}
	for _, note := range out.Notes {
		o.Say("%s", base.Clean(note))
	}
	return nil
}

func nextWindow(w *operation.RebootWindow) string {
	start, end := w.Next(time.Now())
	if start.Before(time.Now()) {
		return "open until " + end.Format("15:04 MST")
	}
	return "it opens on " + start.Format("Mon 2006-01-02 at 15:04 MST")
}

func (c *windowCmd) show(ctx context.Context, o *base.IO) error {
	w, err := o.Client.Cluster().RebootWindow(ctx)
	if err != nil {
		return err
	}
	if done, err := o.Data(c.data, w); done {
		return err
	}
	if w == nil {
		o.Say("There is no window for reboots: see steppe node reboot-window -help")
		return nil
	}
	o.Fields("Window", w.String(), "Next", nextWindow(w), "Accepted Outages", cmp.Or(strings.Join(w.Accept, " "), "none"))
	o.Title("Machines That Need a Reboot")
	o.TableOr("None, as of the last ten minutes.", []string{"Machine", "Since", "Last Obstacle"}, base.Rows(w.Due, func(m operation.DueMachine) []string {
		return []string{m.Name, base.Ago(m.Since), base.Dash(m.Obstacle)}
	}))
	return nil
}
