package variable

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/varfile"
	"github.com/steppe-project/steppe/model"
)

// output are the options that choose a format.
type output struct {
	formats          []string // the first is the default on a terminal
	format, template string
	json             bool
}

func (p *output) flags(fs *flag.FlagSet, formats ...string) {
	p.formats = formats
	fs.StringVar(&p.format, "out", "", fmt.Sprintf("The `format`: %s. Default: %s on a terminal, else json.", strings.Join(formats, ", "), formats[0]))
	fs.StringVar(&p.template, "template", "", "Print through a Go `template`.")
	fs.StringVar(&p.template, "t", "", base.Unlisted)
	fs.BoolVar(&p.json, "json", false, "Print as JSON, as -out json does.")
}

func (p *output) choose(o *base.IO) error {
	switch {
	case p.format != "":
	case p.template != "":
		p.format = "go-template"
	case p.json || base.Terminal(o.Out) == nil:
		p.format = "json"
	default:
		p.format = p.formats[0]
	}
	switch {
	case !slices.Contains(p.formats, p.format):
		return invalid("-out is one of %s, not %q", strings.Join(p.formats, ", "), p.format)
	case (p.format == "go-template") != (p.template != ""):
		return invalid("-out go-template and -template go together")
	case p.json && p.format != "json":
		return invalid("-json excludes other formats")
	}
	return nil
}

func (p *output) data(o *base.IO, v any) (bool, error) {
	return o.Data(base.DataOptions{JSON: p.format == "json", Template: p.template}, v)
}

func (p *output) print(o *base.IO, v *model.Variable) error {
	if done, err := p.data(o, v); done || p.format == "none" {
		return err
	}
	if p.format == "hcl" {
		return varfile.WriteHCL(o.Out, v)
	}
	o.Fields("Namespace", v.Namespace, "Path", v.Path, "Create Time", base.Time(time.Unix(0, v.CreateTime)),
		"Modify Time", base.Time(time.Unix(0, v.ModifyTime)), "Check Index", strconv.FormatUint(v.ModifyIndex, 10))
	if v.Lock != nil {
		o.Title("Lock")
		o.Fields("ID", cmp.Or(v.Lock.ID, "(hidden)"), "TTL", v.Lock.TTL, "Delay", v.Lock.LockDelay)
	}
	o.Title("Items")
	var pairs []string
	for _, key := range seq.SortedKeys(v.Items) {
		value := v.Items[key]
		if value != strings.TrimSpace(base.Clean(value)) { // make a trailing newline in a password visible
			value = strconv.Quote(value)
		}
		pairs = append(pairs, base.Clean(key), value)
	}
	o.Fields(pairs...)
	return nil
}
