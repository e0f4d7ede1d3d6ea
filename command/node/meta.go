package node

import (
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// MetaRead is "node meta list".
var MetaRead = &base.Command{
	Name: "node meta list", Synopsis: "Show a node's metadata",
	Long: "Shows the metadata from the agent's configuration, and that set with node meta apply, which takes precedence. " +
		"Jobs can refer to it as ${meta.KEY}, for example in constraints.",
	Example: "steppe node meta list\nsteppe node meta list -node-id node-3",
	New:     func() base.Runner { return &metaRead{} },
}

type metaRead struct {
	base.DataOptions
	node string
}

func nodeFlag(fs *flag.FlagSet, node *string) {
	fs.StringVar(node, "node-id", "", "A `node`'s name, its id or a prefix of the id. Default: the node of the agent that the command connects to.")
}

func (m *metaRead) Flags(fs *flag.FlagSet) {
	m.DataFlags(fs)
	nodeFlag(fs, &m.node)
}

func (m *metaRead) Run(ctx context.Context, o *base.IO, _ []string) error {
	id, err := idOf(ctx, o, m.node)
	if err != nil {
		return err
	}
	meta, err := o.Client.Nodes().Meta(ctx, id)
	if err != nil {
		return err
	}
	if done, err := o.Data(m.DataOptions, meta); done {
		return err
	}
	printMeta(o, meta)
	return nil
}

// idOf resolves a node's name or id prefix to its full id. For an empty name it returns "".
func idOf(ctx context.Context, o *base.IO, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	n, err := o.Node(ctx, name)
	if err != nil {
		return "", err
	}
	return n.ID, nil
}

func printMeta(o *base.IO, m *api.NodeMeta) {
	every := map[string]bool{}
	for k := range m.Static {
		every[k] = true
	}
	for k := range m.Dynamic {
		every[k] = true
	}
	var rows [][]string
	for _, k := range seq.SortedKeys(every) {
		value, has := m.Meta[k]
		from := "configuration"
		switch _, set := m.Dynamic[k]; {
		case !has:
			value, from = "-", "unset at run time"
		case set:
			from = "set at run time"
		}
		rows = append(rows, []string{k, value, from})
	}
	o.TableOr("No metadata", []string{"Key", "Value", "Source"}, rows)
}

// MetaApply is "node meta apply".
var MetaApply = &base.Command{
	Name: "node meta apply", Synopsis: "Set or unset metadata of a node", Args: "[KEY=VALUE...]", MaxArgs: -1,
	Long: "The change takes effect at once and survives restarts of the agent. Jobs that are waiting for a node with this metadata are scheduled again. " +
		"Tasks on the node keep running, even if it no longer meets their constraints.",
	Example: "steppe node meta apply rack=r12 ssd=true\nsteppe node meta apply -node-id node-3 -unset rack",
	New:     func() base.Runner { return &metaApply{} },
}

type metaApply struct {
	node  string
	unset base.Strings
}

func (m *metaApply) Flags(fs *flag.FlagSet) {
	nodeFlag(fs, &m.node)
	fs.Var(&m.unset, "unset", "Remove these comma-separated `keys`, even if the configuration sets them; may be given many times.")
}

func (m *metaApply) Run(ctx context.Context, o *base.IO, args []string) error {
	change, err := m.change(args)
	if err != nil {
		return err
	}
	id, err := idOf(ctx, o, m.node)
	if err != nil {
		return err
	}
	meta, err := o.Client.Nodes().SetMeta(ctx, id, change)
	if err != nil {
		return err
	}
	printMeta(o, meta)
	return nil
}

func (m *metaApply) change(args []string) (map[string]*string, error) {
	out := map[string]*string{}
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, model.Errorf(model.CodeInvalid, "%q is not KEY=VALUE; to remove a key: -unset %s", arg, arg)
		}
		out[key] = &value
	}
	for _, list := range m.unset {
		for key := range strings.SplitSeq(list, ",") {
			if out[key] != nil {
				return nil, model.Errorf(model.CodeInvalid, "metadata key %q is both set and unset", key)
			}
			out[key] = nil
		}
	}
	if len(out) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "give KEY=VALUE, or -unset KEY")
	}
	return out, nil
}
