package alloc

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// shownOutput is how many characters of a check's output are shown without -verbose.
const shownOutput = 120

// Checks is "alloc checks".
var Checks = &base.Command{
	Name: "alloc checks", Synopsis: "Show the health checks of an allocation", Args: "ALLOC", MinArgs: 1, MaxArgs: 1,
	Long:    "Asks the allocation's node for the status and the newest output of each check. With -verbose the output is not shortened.",
	Example: "steppe alloc checks 8f3a",
	New:     base.WithData(showChecks),
}

func showChecks(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	a, err := o.Alloc(ctx, args[0])
	if err != nil {
		return err
	}
	all := map[string]api.AllocCheck{}
	if !a.ClientTerminal() { // the node may have forgotten an ended allocation
		if all, err = o.Client.Allocations().Checks(ctx, a.ID); err != nil {
			return err
		}
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	if len(all) == 0 {
		o.Say("No check runs in allocation %s, which is %s. Checks are blocks of a service, and run while its tasks do.",
			base.ShortID(a.ID, data.Verbose), standing.OfAlloc(standing.Stub(a)).Word)
		return nil
	}
	var rows [][]string
	for _, k := range slices.SortedFunc(maps.Values(all), func(a, b api.AllocCheck) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Check, b.Check), cmp.Compare(a.ID, b.ID))
	}) {
		output := strings.Join(strings.Fields(k.Output), " ")
		if text := []rune(output); !data.Verbose && len(text) > shownOutput {
			output = string(text[:shownOutput]) + "..."
		}
		rows = append(rows, []string{k.Service, base.Dash(k.Task), k.Check, k.Health, base.Ago(time.Unix(k.Timestamp, 0).UnixNano()), base.Dash(output)})
	}
	o.Table([]string{"Service", "Task", "Check", "Status", "Probed", "Output"}, rows)
	return nil
}

// services shows what the allocation's node has last reported of its services and checks.
func services(o *base.IO, a *model.Allocation) {
	if len(a.Services) == 0 || a.ClientTerminal() {
		return
	}
	var rows, checks [][]string
	for _, s := range a.Services {
		address := s.Address
		if s.Port > 0 {
			address = net.JoinHostPort(address, strconv.Itoa(s.Port))
		}
		rows = append(rows, []string{s.Name, base.Dash(s.Task), address, s.Status, base.Dash(strings.Join(s.Tags, ", "))})
		for _, c := range s.Checks {
			checks = append(checks, []string{s.Name, c.Name, c.Status, base.Ago(c.Since), base.Dash(c.Output)})
		}
	}
	o.Section("Services", []string{"Name", "Task", "Address", "Status", "Tags"}, rows)
	for _, s := range a.Services {
		if s.Note != "" {
			o.Print("%s: %s", base.Clean(s.Name), base.Clean(s.Note))
		}
	}
	o.Section("Checks", []string{"Service", "Check", "Status", "Since", "Output"}, checks)
}
