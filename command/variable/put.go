package variable

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/varfile"
	"github.com/steppe-project/steppe/model"
)

// maxSpecBytes limits the size of a variable's file. It is larger than a variable, to leave room for escapes and
// encodings such as UTF-16.
const maxSpecBytes = 8 * model.MaxVariableBytes

var putCommand = &base.Command{
	Name: "var put", Synopsis: "Create a variable, or replace it", Args: "[PATH] [@FILE | -] [KEY=VALUE...]", MinArgs: 1, MaxArgs: -1,
	Long: "KEY=@FILE takes the value from a file and KEY=- from standard input, byte for byte. " +
		"Write \\@ for a value that starts with @, and \\- for a dash.\n\n" +
		"@FILE, or - for standard input, is a whole variable in HCL or JSON: see var init. KEY=VALUE arguments override its items, and KEY= removes one. " +
		"If it contains a modify index, the write only succeeds if the variable is still at that index.\n\n" +
		"The items that you give replace all existing items. If that would remove an item, " +
		"you need -force or -check-index. To undo a write, use var revert.\n\n" +
		"The values are printed back only if -out, -json or -template asks for that.",
	Example: "steppe var put db/main user=app password=s3cret\nsteppe var put config/web nginx.conf=@nginx.conf\n" +
		"steppe var get db/main | steppe var put - password=n3w",
	New: func() base.Runner { return &put{} },
}

type put struct {
	output
	in             string
	cas            *uint64
	force, verbose bool
	stdinUsed      bool
}

func (p *put) Flags(fs *flag.FlagSet) {
	p.flags(fs, "none", "json", "hcl", "table", "go-template")
	checkIndexFlag(fs, &p.cas)
	fs.StringVar(&p.in, "in", "", "The `format` of FILE: hcl or json. Default: by its content.")
	fs.BoolVar(&p.force, "force", false, "Replace the variable whatever it holds now.")
	fs.BoolVar(&p.verbose, "verbose", false, "Name the keys that are written.")
}

func (p *put) Run(ctx context.Context, o *base.IO, args []string) error {
	showValues := p.format != "" || p.template != "" || p.json
	switch err := p.choose(o); {
	case err != nil:
		return err
	case p.force && p.cas != nil:
		return invalid("-force and -check-index exclude each other")
	case p.in != "" && examples[p.in] == "":
		return invalid("-in is hcl or json, not %q", p.in)
	}
	v, err := p.variable(o, args)
	if err != nil {
		return err
	}
	if p.verbose {
		o.Say("Writing %q to %q in namespace %q", seq.SortedKeys(v.Items), v.Path, v.Namespace)
	}
	out, meta, err := p.write(ctx, o.Client.Variables(), v)
	switch {
	case err != nil:
		return err
	case out.ModifyIndex < meta.Index:
		o.Say("Variable %q is unchanged at index %d", out.Path, out.ModifyIndex)
	case out.ModifyIndex == out.CreateIndex:
		o.Say("Created variable %q with modify index %d", out.Path, out.ModifyIndex)
	default:
		o.Say("Updated variable %q with modify index %d", out.Path, out.ModifyIndex)
	}
	if meta.Warning != "" {
		o.Say("%s", base.Clean(meta.Warning))
	}
	if showValues || p.format != "json" {
		return p.print(o, out)
	}
	// Print only the keys: without a terminal the output often goes to a CI log, which must not contain secrets.
	keys := seq.SortedKeys(out.Items)
	out.Items = nil
	return o.PrintJSON(struct {
		*model.Variable
		Keys []string
	}{out, keys})
}

// write stores a variable. Without -force or a check-index, it replaces an existing one only if no item would be
// lost.
func (p *put) write(ctx context.Context, vars api.Variables, v *model.Variable) (*model.Variable, api.Meta, error) {
	if p.force || p.cas != nil {
		return vars.Put(ctx, v, p.cas, nil)
	}
	out, meta, err := vars.Put(ctx, v, &v.ModifyIndex, nil)
	var conflict *api.VariableConflict
	if !errors.As(err, &conflict) || conflict.Locking != "" {
		return out, meta, err
	}
	now := conflict.Current
	if v.ModifyIndex != 0 || len(now.Items) == 0 {
		return nil, meta, fmt.Errorf("%w; -force writes it anyway", err)
	}
	for key := range v.Items {
		delete(now.Items, key)
	}
	if len(now.Items) > 0 {
		return nil, meta, model.Errorf(model.CodeConflict, "variable %q also has %q, which this would drop: add -force to do so, or keep them with\n"+
			"  steppe var get %[1]s | steppe var put - KEY=VALUE", v.Path, seq.SortedKeys(now.Items))
	}
	return vars.Put(ctx, v, &now.ModifyIndex, nil)
}

// variable builds the variable from the arguments. Errors never quote an argument that may be a value.
func (p *put) variable(o *base.IO, args []string) (*model.Variable, error) {
	isSpec := func(arg string) bool { return arg == "-" || strings.HasPrefix(arg, "@") }
	v := &model.Variable{Items: map[string]string{}}
	path := ""
	total := len(args)
	if !isSpec(args[0]) && !strings.Contains(args[0], "=") {
		path, args = cleanPath(args[0]), args[1:]
	}
	if len(args) > 0 && isSpec(args[0]) {
		src, err := p.read(o, args[0], maxSpecBytes)
		if err != nil {
			return nil, err
		}
		if v, err = varfile.Parse(strings.TrimPrefix(args[0], "@"), src, p.in); err != nil {
			return nil, err
		}
		args = args[1:]
	}
	path, namespace := cmp.Or(path, cleanPath(v.Path)), cmp.Or(o.Client.Config().Namespace, v.Namespace, model.DefaultNamespace)
	if v.Path != "" && v.Path != path || v.Namespace != "" && v.Namespace != namespace {
		v.ModifyIndex = 0 // the file's index and lock belong to another variable
		v.Lock = nil
	}
	if v.Namespace != "" && v.Namespace != namespace {
		o.Say("Using namespace %q, not the file's %q", namespace, v.Namespace)
	}
	v.Path, v.Namespace = path, namespace
	if path == "" {
		return nil, invalid("the variable has no path: steppe var put PATH KEY=VALUE, or set path in the file")
	}
	given := map[string]bool{}
	for i, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok || key == "" {
			return nil, invalid("argument %d is not KEY=VALUE; a value with spaces needs quotes", total-len(args)+i+1)
		}
		if given[key] {
			return nil, invalid("the key %q is given twice", key)
		}
		given[key] = true
		switch _, inFile := v.Items[key]; {
		case value == "" && inFile:
			delete(v.Items, key)
		case isSpec(value):
			src, err := p.read(o, value, model.MaxVariableBytes)
			if err != nil {
				return nil, fmt.Errorf("item %q: %w", key, err)
			}
			v.Items[key] = string(src)
		case value == `\-` || strings.HasPrefix(value, `\@`):
			v.Items[key] = value[1:]
		default:
			v.Items[key] = value
		}
	}
	return v, nil
}

func (p *put) read(o *base.IO, arg string, most int64) ([]byte, error) {
	file := strings.TrimPrefix(arg, "@")
	if file == "-" && p.stdinUsed {
		return nil, invalid("standard input can be read only once")
	}
	p.stdinUsed = p.stdinUsed || file == "-"
	return o.ReadFile(file, most)
}
