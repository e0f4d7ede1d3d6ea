package variable

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

var historyCommand = &base.Command{
	Name: "var history", Synopsis: "List the previous values of a variable", Args: "PATH", MinArgs: 1, MaxArgs: 1,
	Long:    "The table names the items that each write changed. Only -json and -t show their values. This needs the capabilities read and write.",
	Example: "steppe var history config/web",
	New:     base.WithData(history),
}

func history(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	path := cleanPath(args[0])
	values, _, err := o.Client.Variables().History(ctx, path, nil)
	if err != nil {
		return named(o, path, err)
	}
	if done, err := o.Data(data, values); done {
		return err
	}
	var rows [][]string
	for i, v := range values {
		text := "the oldest value that is kept"
		switch {
		case i+1 < len(values):
			text = changes(values[i+1], v)
		case v.ModifyIndex == v.CreateIndex:
			text = "created"
		}
		rows = append(rows, []string{strconv.FormatUint(v.ModifyIndex, 10), base.Time(time.Unix(0, v.ModifyTime)), text})
	}
	o.Table([]string{"Index", "Written", "Changes"}, rows)
	return nil
}

// changes names the items that differ, without their values.
func changes(before, after *model.Variable) string {
	var parts []string
	for _, key := range seq.SortedKeys(after.Items) {
		old, existed := before.Items[key]
		switch {
		case !existed:
			parts = append(parts, "added "+key)
		case old != after.Items[key]:
			parts = append(parts, "changed "+key)
		}
	}
	for _, key := range seq.SortedKeys(before.Items) {
		if _, kept := after.Items[key]; !kept {
			parts = append(parts, "removed "+key)
		}
	}
	const mostNamed = 5
	if len(parts) > mostNamed {
		parts = append(parts[:mostNamed], fmt.Sprintf("%d more", len(parts)-mostNamed))
	}
	return base.Clean(strings.Join(parts, ", "))
}

var revertCommand = &base.Command{
	Name: "var revert", Synopsis: "Give a variable a previous value again", Args: "PATH [INDEX]", MinArgs: 1, MaxArgs: 2,
	Long: "Without INDEX it undoes the last write; var history lists the others. A revert is a new write, so a second one undoes the first. " +
		"Tasks get the value as they get any change. This needs the capabilities read and write.",
	Example: "steppe var revert config/web\nsteppe var revert config/web 1042",
	New:     base.Plain(revert),
}

func revert(ctx context.Context, o *base.IO, args []string) error {
	path := cleanPath(args[0])
	values, _, err := o.Client.Variables().History(ctx, path, nil)
	if err != nil {
		return named(o, path, err)
	}
	wanted, err := chooseValue(values, args[1:])
	if err != nil {
		return err
	}
	present := values[0]
	out, meta, err := o.Client.Variables().Put(ctx, wanted, &present.ModifyIndex, nil)
	if err != nil {
		return err
	}
	if meta.Warning != "" {
		o.Say("%s", base.Clean(meta.Warning))
	}
	if out.ModifyIndex == present.ModifyIndex {
		o.Say("Variable %q already has the value of index %d", path, wanted.ModifyIndex)
		return nil
	}
	o.Say("Reverted variable %q to the value of index %d (%s); its modify index is %d", path, wanted.ModifyIndex, changes(present, wanted), out.ModifyIndex)
	return nil
}

// chooseValue finds the version of a variable whose index is given in args. Without an index it returns the previous version.
func chooseValue(values []*model.Variable, args []string) (*model.Variable, error) {
	path := values[0].Path
	if len(args) == 0 {
		if len(values) == 1 {
			return nil, model.Errorf(model.CodeNotFound, "variable %q has no previous value: write the right one with steppe var put", path)
		}
		return values[1], nil
	}
	index, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil {
		return nil, invalid("INDEX must be a number that steppe var history %s lists", path)
	}
	at := slices.IndexFunc(values, func(v *model.Variable) bool { return v.ModifyIndex == index })
	if at < 0 {
		return nil, model.Errorf(model.CodeNotFound, "variable %q has no value of index %d: steppe var history %[1]s lists those that are kept", path, index)
	}
	return values[at], nil
}
