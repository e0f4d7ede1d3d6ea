package operator

import (
	"context"
	"flag"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
)

// ClockStatus is "operator clock status".
var ClockStatus = &base.Command{
	Name: "operator clock status", Synopsis: "Compare the cluster's time with the servers' clocks",
	Long:    "Tokens expire and schedules run by the cluster's time. It does not follow one machine's clock that jumps by more than five minutes.",
	Example: "steppe operator clock status",
	New: base.ShowCluster(api.Cluster.Clocks, func(o *base.IO, c *api.Clocks, _ bool) {
		listClocks(o, c)
		if clocksDiffer(c) {
			o.Say("\nIf a machine's clock is wrong, run there: timedatectl set-ntp true")
			o.Say("If the cluster's time is wrong: steppe operator clock reset")
		}
	}),
}

func clocksDiffer(c *api.Clocks) bool {
	return slices.ContainsFunc(c.Servers, func(s api.ServerClock) bool { return s.Differs })
}

func listClocks(o *base.IO, c *api.Clocks) {
	o.Fields("Cluster Time", base.Time(time.Unix(0, c.Time)))
	o.Title("Servers")
	var rows [][]string
	for _, s := range c.Servers {
		status := "agrees"
		switch offset := time.Duration(s.Time - c.Time).Round(time.Minute); {
		case s.Error != "":
			status = "not read: " + s.Error
		case s.Differs && offset > 0:
			status = base.Age(offset) + " ahead"
		case s.Differs:
			status = base.Age(-offset) + " behind"
		}
		rows = append(rows, []string{s.Name, base.Time(time.Unix(0, s.Time)), status})
	}
	slices.SortFunc(rows, slices.Compare)
	o.Table([]string{"Name", "Clock", "Status"}, rows)
}

// ClockReset is "operator clock reset".
var ClockReset = &base.Command{
	Name: "operator clock reset", Synopsis: "Set the cluster's time to that of the servers' machines",
	Long: "Set the machines' clocks right first: the command takes the time on which most servers agree. Going forward expires the tokens " +
		"whose time has come. Going back moves schedules and deadlines along. Tasks keep running.",
	Example: "steppe operator clock reset",
	New:     func() base.Runner { return &clockReset{} },
}

type clockReset struct{ yes bool }

func (r *clockReset) Flags(fs *flag.FlagSet) { fs.BoolVar(&r.yes, "yes", false, "Do not ask.") }

func (r *clockReset) Run(ctx context.Context, o *base.IO, _ []string) error {
	c, err := o.Client.Cluster().Clocks(ctx)
	if err != nil {
		return err
	}
	if clocksDiffer(c) && !r.yes {
		listClocks(o, c)
		o.Say("\nThe cluster's time will be that of most of these clocks.")
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	if c, err = o.Client.Cluster().ResetClock(ctx); err != nil {
		return err
	}
	listClocks(o, c)
	return nil
}
