package base

import (
	"cmp"
	"context"
	"flag"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// completionTime is how long a press of Tab waits for the cluster.
const completionTime = 2 * time.Second

// nameLists has, for each noun, the API's list of its objects and the field that names one.
var nameLists = map[string]struct{ path, field string }{
	"job":             {"/v1/jobs", "ID"},
	"alloc":           {"/v1/allocations", "ID"},
	"build":           {"/v1/builds", "ID"},
	"operation":       {"/v1/operations", "ID"},
	"node":            {"/v1/nodes", "Name"},
	"eval":            {"/v1/evaluations", "ID"},
	"deployment":      {"/v1/deployments", "ID"},
	"namespace":       {"/v1/namespaces", "Name"},
	"db":              {"/v1/databases", "Name"},
	"quota":           {"/v1/quotas", "Name"},
	"var":             {"/v1/vars", "Path"},
	"volume":          {"/v1/volumes", "Name"},
	"node pool":       {"/v1/node/pools", "Name"},
	"network policy":  {"/v1/network/policies", "Name"},
	"scaling policy":  {"/v1/scaling/policies", "ID"},
	"alert receiver":  {"/v1/alerts/receivers", "Name"},
	"acl policy":      {"/v1/acl/policies", "Name"},
	"acl role":        {"/v1/acl/roles", "Name"},
	"acl token":       {"/v1/acl/tokens", "AccessorID"},
	"acl auth-method": {"/v1/acl/auth-methods", "Name"},
}

// Complete returns the object names for shell completion that begin with prefix. args are the words typed after the command's
// name; their options select the cluster to ask. It returns nothing after any error.
func (c *Command) Complete(args []string, prefix string) []string {
	o := &IO{Err: io.Discard, client: api.FromEnv()}
	fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	c.flags(fs, o, c.New())
	var nouns []string
	if n := len(args); n > 0 && strings.HasPrefix(args[n-1], "-") {
		if f := fs.Lookup(strings.TrimLeft(args[n-1], "-")); f != nil && !isBool(f) {
			nouns, args = []string{f.Name}, args[:n-1]
			if other, ok := f.Value.(synonym); ok {
				nouns[0] = other.name
			}
		}
	}
	rest, err := parseAnywhere(fs, args, c.Verbatim)
	if err == nil && !c.Offline {
		err = o.connect(fs)
	}
	if err != nil {
		return nil
	}
	if o.Tunnel != nil {
		o.Tunnel.Batch.Store(true)
		defer o.disconnect()
	}
	if nouns == nil {
		nouns = c.nounsAt(len(rest))
	}
	ctx, cancel := context.WithTimeout(context.Background(), completionTime)
	defer cancel()
	for _, noun := range nouns {
		// Drop names that are unsafe in a shell: other users choose these names, and the shell inserts them without quotes.
		names := slices.DeleteFunc(o.names(ctx, noun), func(name string) bool { return !strings.HasPrefix(name, prefix) || !IsPlainName(name) })
		if len(names) > 0 {
			slices.Sort(names)
			return slices.Compact(names)
		}
	}
	return nil
}

// IsPlainName reports whether a name is safe to insert in a shell command line: it is a single word, and does not look like an option.
func IsPlainName(name string) bool {
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./", r)
	}
	return name != "" && name[0] != '-' && !strings.ContainsFunc(name, special)
}

// nounsAt returns the kinds of object that an argument may name, the likeliest first. It derives them from the command's Args text.
func (c *Command) nounsAt(position int) (nouns []string) {
	form, _, _ := strings.Cut(c.Args, " | ")
	words := strings.Fields(form)
	if strings.Contains(form, "...") {
		position = min(position, len(words)-1)
	}
	name := cmp.Or(c.Alias, c.Name)
	switch {
	case position >= len(words) || strings.Contains(words[position], "FILE") || strings.HasSuffix(name, " create"):
		return nil
	case position == 0 && slices.Contains([]string{"status", "alloc exec", "alloc fs", "alloc port-forward"}, name):
		return []string{"job", "alloc"}
	}
	nouns = strings.Split(strings.ToLower(strings.Trim(words[position], "[].")), "|")
	if end := strings.LastIndex(name, " "); position == 0 && end > 0 && !slices.Contains(nouns, name[:end]) {
		nouns = append(nouns, name[:end]) // as in "quota status NAME"
	}
	return nouns
}

func (o *IO) names(ctx context.Context, noun string) (names []string) {
	switch list, known := nameLists[noun]; {
	case noun == "context":
		all, _ := ReadContexts()
		return append(seq.SortedKeys(all.Named), NoContext)
	case o.Client == nil:
	case noun == "app" || noun == "for":
		all, _, _ := o.Client.Jobs().List(ctx, &api.Query{Stale: true, Params: map[string]string{"meta": "true"}})
		for _, j := range all {
			names = append(names, apps.NameOf(&model.Job{ID: j.ID, ParentID: j.ParentID, Meta: j.Meta}))
		}
	case noun == "service":
		all, _, _ := o.Client.Services().List(ctx, nil)
		for _, namespace := range all {
			for _, service := range namespace.Services {
				names = append(names, service.ServiceName)
			}
		}
	case known:
		var rows []map[string]any
		_, _ = o.Client.Get(ctx, list.path, &api.Query{Stale: true}, &rows)
		for _, row := range rows {
			name, _ := row[list.field].(string)
			names = append(names, name)
		}
	}
	return names
}
