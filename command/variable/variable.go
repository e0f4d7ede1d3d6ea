// Package variable has the commands "var" and "registry".
package variable

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// Commands lists the commands of this package.
func Commands() []*base.Command {
	return []*base.Command{putCommand, getCommand, listCommand, historyCommand, revertCommand, purgeCommand, lockCommand,
		initCommand, exportCommand, importCommand, loginCommand, logoutCommand, loginsCommand}
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func cleanPath(arg string) string { return strings.Trim(arg, " /") }

// named adds the variable's path and namespace to a "not found" error.
func named(o *base.IO, path string, err error) error {
	if model.CodeOf(err) == model.CodeNotFound {
		return model.Errorf(model.CodeNotFound, "variable %q not found in namespace %q", path, cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace))
	}
	return err
}

func checkIndexFlag(fs *flag.FlagSet, to **uint64) {
	fs.Func("check-index", "Act only if the variable's ModifyIndex is this `index`; 0 means that it must not exist.", func(text string) error {
		index, err := strconv.ParseUint(text, 10, 64)
		*to = &index
		if err != nil {
			return invalid("it takes a number")
		}
		return nil
	})
}

var getCommand = &base.Command{
	Name: "var get", Synopsis: "Show a variable", Args: "PATH", MinArgs: 1, MaxArgs: 1,
	Long:    "The output of -out hcl and -out json can be edited and given to var put.",
	Example: "steppe var get db/main\nsteppe var get -item nginx.conf config/web",
	New:     func() base.Runner { return &get{} },
}

type get struct {
	output
	item string
}

func (g *get) Flags(fs *flag.FlagSet) {
	g.flags(fs, "table", "json", "hcl", "go-template", "none")
	fs.StringVar(&g.item, "item", "", "Print only the value of this `key`, byte for byte.")
}

func (g *get) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := g.choose(o); err != nil {
		return err
	}
	v, _, err := o.Client.Variables().Get(ctx, cleanPath(args[0]), nil)
	if err != nil {
		return named(o, args[0], err)
	}
	if g.item == "" {
		return g.print(o, v)
	}
	value, ok := v.Items[g.item]
	if !ok {
		return model.Errorf(model.CodeNotFound, "variable %q has no item %q; it has %q", v.Path, g.item, seq.SortedKeys(v.Items))
	}
	if base.Terminal(o.Out) != nil && !strings.HasSuffix(value, "\n") {
		value += "\n"
	}
	_, err = fmt.Fprint(o.Out, value)
	return err
}

var listCommand = &base.Command{
	Name: "var list", Synopsis: "List variables, without their values", Args: "[PREFIX]", MaxArgs: 1,
	Long:    "Only paths that the token may list are shown.",
	Example: "steppe var list\nsteppe var list -namespace '*' nomad/jobs",
	New:     func() base.Runner { return &list{} },
}

type list struct {
	output
	base.ListOptions
}

func (l *list) Flags(fs *flag.FlagSet) {
	l.flags(fs, "table", "json", "terse", "go-template")
	l.ListFlags(fs)
}

func (l *list) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := l.choose(o); err != nil {
		return err
	}
	q := l.Query()
	q.Prefix = strings.TrimLeft(strings.Join(args, ""), "/")
	all, meta, err := o.Client.Variables().List(ctx, q)
	if err != nil {
		return err
	}
	defer o.More(meta)
	if l.format == "json" && q.PerPage > 0 { // existing scripts expect the next page's token in this output
		return o.PrintJSON(map[string]any{"Data": all, "QueryMeta": meta})
	}
	if done, err := l.data(o, all); done {
		return err
	}
	var rows [][]string
	for _, v := range all {
		switch {
		case l.format == "table":
			rows = append(rows, []string{v.Namespace, v.Path, base.Time(time.Unix(0, v.ModifyTime))})
		case o.Client.Config().Namespace == model.AllNamespaces:
			o.Print("%s %s", v.Namespace, v.Path)
		default:
			o.Print("%s", v.Path)
		}
	}
	if len(all) == 0 {
		o.Say("No variables found")
	} else if rows != nil {
		o.Table([]string{"Namespace", "Path", "Last Updated"}, rows)
	}
	return nil
}

var purgeCommand = &base.Command{
	Name: "var delete", Synopsis: "Delete a variable and its previous values", Args: "PATH", MinArgs: 1, MaxArgs: 1,
	Long: "The variable stays in the trash for seven days, still encrypted, and steppe undo var PATH brings it back.\n" +
		"It is not an error if it does not exist.",
	Example: "steppe var delete db/main",
	New:     func() base.Runner { return &purge{} },
}

type purge struct {
	base.TrashOptions
	cas *uint64
}

func (p *purge) Flags(fs *flag.FlagSet) {
	checkIndexFlag(fs, &p.cas)
	p.TrashFlags(fs)
}

func (p *purge) Run(ctx context.Context, o *base.IO, args []string) error {
	path := cleanPath(args[0])
	_, err := o.Client.Variables().Delete(ctx, path, p.cas, p.TrashQuery(nil))
	if model.CodeOf(err) == model.CodeNotFound {
		o.Say("Nothing was deleted: %v", named(o, path, err))
		return nil
	}
	if err == nil {
		o.Say("Deleted variable %q", path)
		p.SayTrashed(ctx, o, trash.Ref{Kind: trash.Variable, Name: path})
	}
	return err
}

var initCommand = &base.Command{
	Name: "var init", Synopsis: "Write an example file for var put", Args: "[FILE]", MaxArgs: 1, Offline: true,
	Long:    "The file is spec.nv.hcl or spec.nv.json unless another is named.",
	Example: "steppe var init\nsteppe var put @spec.nv.hcl",
	New:     func() base.Runner { return &example{} },
}

type example struct {
	format string
	quiet  bool
}

var examples = map[string]string{
	"hcl": `# Store it with: steppe var put @FILE
# Below nomad/jobs, only the job of that name reads it.
path = "nomad/jobs/example"

# namespace = "default"

items {
  user     = "app"
  password = "change me"
}
`,
	"json": `{
  "Path": "nomad/jobs/example",
  "Items": {
    "user": "app",
    "password": "change me"
  }
}
`,
}

func (e *example) Flags(fs *flag.FlagSet) {
	fs.StringVar(&e.format, "out", "", "The `format`: hcl or json. Default: hcl, unless FILE ends in .json.")
	fs.BoolVar(&e.quiet, "quiet", false, "Say nothing on success.")
}

func (e *example) Run(_ context.Context, o *base.IO, args []string) error {
	file := cmp.Or(strings.Join(args, ""), "spec.nv."+cmp.Or(e.format, "hcl"))
	if e.format == "" && strings.HasSuffix(file, ".json") {
		e.format = "json"
	}
	text, ok := examples[cmp.Or(e.format, "hcl")]
	if !ok {
		return invalid("-out is hcl or json, not %q", e.format)
	}
	err := base.WritePrivate(file, text)
	if err == nil && !e.quiet {
		o.Say("Wrote %s; store it with: steppe var put @%[1]s", file)
	}
	return err
}

var exportCommand = &base.Command{
	Name: "var key export", Synopsis: "Save the key that encrypts the variables", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: "It also encrypts token secrets, OIDC client secrets and signing keys. Snapshots do not contain the key, " +
		"and restoring one on other servers needs it. Keep it apart from the snapshots. FILE may be - for standard output. This needs a management token.",
	Example: "steppe var key export variables.key",
	New:     base.Plain(exportKey),
}

func exportKey(ctx context.Context, o *base.IO, args []string) error {
	key, id, err := o.Client.Variables().ExportKey(ctx)
	if err != nil {
		return err
	}
	if args[0] == "-" {
		_, err = fmt.Fprintln(o.Out, key)
	} else if err = base.WritePrivate(args[0], key+"\n"); err == nil {
		o.Say("Wrote key %s to %s. Keep it apart from the snapshots: together they reveal all variables.", id, args[0])
	}
	return err
}

var importCommand = &base.Command{
	Name: "var key import", Synopsis: "Give the servers a key of variables", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: "The key of another cluster lets this one open the sealed values in that cluster's files. " +
		"If no server has the cluster's own key, as after snapshot restore -without-key, only that one is accepted. FILE may be - for standard input.",
	Example: "steppe var key import variables.key",
	New:     base.Plain(importKey),
}

func importKey(ctx context.Context, o *base.IO, args []string) error {
	key, err := o.ReadKey(args[0])
	if err != nil {
		return err
	}
	if err = o.Client.Variables().ImportKey(ctx, key); err == nil {
		o.Say("The servers have the key")
	}
	return err
}
