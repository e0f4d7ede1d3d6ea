package base

import (
	"flag"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
)

func (c *Command) flags(fs *flag.FlagSet, o *IO, r Runner) {
	fs.BoolVar(&o.noColor, "no-color", false, "Print without colour. Setting NO_COLOR in the environment does the same.")
	fs.BoolVar(&o.forceColor, "force-color", false, "Print with colour even if the output is not a terminal.")
	if !c.Offline {
		cl := &o.client
		fs.StringVar(&o.ContextName, "context", "", "`name` of the context to use. Default STEPPE_CONTEXT, else the one from steppe context use.")
		fs.StringVar(&cl.Address, "address", cl.Address,
			"`url` of an agent: http(s)://host:port or unix:///path. Default STEPPE_ADDR, else NOMAD_ADDR, else http://127.0.0.1:4646.")
		fs.StringVar(&cl.Region, "region", cl.Region, "`name` of the region to ask. Default STEPPE_REGION, else the agent's.")
		fs.StringVar(&cl.Namespace, "namespace", cl.Namespace,
			"`name` of the namespace; in lists, * means all namespaces. Default STEPPE_NAMESPACE, else default.")
		fs.BoolVar(&cl.Stale, "stale", false, "Let any server answer reads, even without a leader. The answer may be slightly out of date.")
		fs.StringVar(&cl.Token, "token", cl.Token, "`secret` of your ACL token. Default STEPPE_TOKEN.")
		fs.StringVar(&cl.TLS.CACert, "ca-cert", cl.TLS.CACert, "`file` with the CA's certificate. Default STEPPE_CACERT.")
		fs.StringVar(&cl.TLS.CAPath, "ca-path", cl.TLS.CAPath, "`directory` with certificates of CAs; -ca-cert wins over it. Default STEPPE_CAPATH.")
		fs.StringVar(&cl.TLS.ClientCert, "client-cert", cl.TLS.ClientCert, "`file` with the caller's certificate. Default STEPPE_CLIENT_CERT.")
		fs.StringVar(&cl.TLS.ClientKey, "client-key", cl.TLS.ClientKey, "`file` with the key of -client-cert. Default STEPPE_CLIENT_KEY.")
		fs.StringVar(&cl.TLS.ServerName, "tls-server-name", cl.TLS.ServerName,
			"`name` that the agent's certificate must carry. Default STEPPE_TLS_SERVER_NAME.")
		fs.BoolVar(&cl.TLS.SkipVerify, "tls-skip-verify", cl.TLS.SkipVerify, "Do not check the agent's certificate. Unsafe. Default STEPPE_SKIP_VERIFY.")
	}
	r.Flags(fs)
	c.reasonFlag(fs, o)
	c.atFlag(fs, o)
	c.backupFlag(fs, o)
	c.watchFlags(fs, o)
	c.outcomeFlag(fs, o)
	c.synonymFlags(fs)
}

// shared are the options common to all commands, which help lists separately from a command's own.
var shared = map[string]bool{
	"address": true, "region": true, "namespace": true, "stale": true, "token": true, "ca-cert": true, "client-cert": true,
	"client-key": true, "tls-server-name": true, "tls-skip-verify": true, "no-color": true, "force-color": true, "ca-path": true, "context": true,
}

// DataOptions are embedded in commands that print data.
type DataOptions struct {
	JSON     bool
	Template string
	Verbose  bool
}

// DataFlags registers -json, -t and -verbose.
func (d *DataOptions) DataFlags(fs *flag.FlagSet) {
	fs.BoolVar(&d.JSON, "json", false, "Print as JSON.")
	fs.StringVar(&d.Template, "t", "", "Print through a Go `template`.")
	fs.BoolVar(&d.Verbose, "verbose", false, "Print full ids and further details.")
}

// ListOptions are embedded in commands that list.
type ListOptions struct {
	filter, token string
	perPage       int
}

// ListFlags registers -filter, -per-page and -page-token.
func (l *ListOptions) ListFlags(fs *flag.FlagSet) {
	fs.StringVar(&l.filter, "filter", "", "List only those that an `expression` selects.")
	fs.IntVar(&l.perPage, "per-page", 0, "List at most this `number`; the token for the next page is printed. Default: all.")
	fs.StringVar(&l.token, "page-token", "", "Begin the list at this `token`, which was printed with the previous page.")
}

// Query returns the query for the selected filter and page.
func (l *ListOptions) Query() *api.Query {
	return &api.Query{Filter: l.filter, PerPage: l.perPage, NextToken: l.token, Params: map[string]string{}}
}

// More prints the token of the next page, if there is one.
func (o *IO) More(meta api.Meta) {
	if meta.NextToken != "" {
		o.Say("\nThere are more: -page-token %s", Clean(meta.NextToken))
	}
}

// parseAnywhere parses options before, between and after the arguments. Parsing stops at "--" or, if verbatim is
// above 0, after that many arguments.
func parseAnywhere(fs *flag.FlagSet, args []string, verbatim int) (rest []string, err error) {
	for {
		if err := fs.Parse(args); err != nil {
			return nil, err
		}
		left := fs.Args()
		if len(left) == 0 {
			return rest, nil
		}
		if used := len(args) - len(left); used > 0 && args[used-1] == "--" {
			return append(rest, left...), nil
		}
		rest, args = append(rest, left[0]), left[1:]
		if len(rest) == verbatim {
			return append(rest, args...), nil
		}
	}
}

// optionError rewords an error from package flag.
func optionError(fs *flag.FlagSet, err error) string {
	text := err.Error()
	if name, ok := strings.CutPrefix(text, "flag provided but not defined: -"); ok {
		var names []string
		fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
		text = "No such option: -" + Clean(name)
		if s := Closest(strings.TrimPrefix(name, "-"), names); s != "" {
			text += fmt.Sprintf(" (did you mean -%s?)", s)
		} else if longer := seq.Select(names, func(n string) bool { return strings.HasSuffix(n, "-"+name) }); len(longer) == 1 {
			text += fmt.Sprintf(" (did you mean -%s?)", longer[0])
		}
		return text
	}
	if name, ok := strings.CutPrefix(text, "flag needs an argument: -"); ok {
		return fmt.Sprintf("Option -%s needs a value.", Clean(name))
	}
	if name, ok := cutWord(text, "for flag -"); ok && fs.Lookup(name) != nil {
		if g, ok := fs.Lookup(name).Value.(flag.Getter); ok {
			switch g.Get().(type) {
			case time.Duration:
				return Clean(strings.TrimSuffix(text, ": parse error")) + ": it takes a duration, such as 5m, 1h30m or 24h for a day"
			case int, int64, uint, uint64:
				return Clean(strings.TrimSuffix(text, ": parse error")) + ": it takes a whole number"
			case float64:
				return Clean(strings.TrimSuffix(text, ": parse error")) + ": it takes a number"
			}
		}
	}
	return Clean(text)
}

// cutWord returns the text between a given substring and the next colon.
func cutWord(text, mark string) (string, bool) {
	_, rest, ok := strings.Cut(text, mark)
	word, _, end := strings.Cut(rest, ":")
	return word, ok && end
}

// Unlisted is the usage string that hides an option from the help.
const Unlisted = "Known for existing scripts."

// lists returns the command's own options, and those it shares with other commands.
func (c *Command) lists() (own, common []*flag.Flag) {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	c.flags(fs, &IO{}, c.New())
	fs.VisitAll(func(f *flag.Flag) {
		if shared[f.Name] && (!c.Offline || strings.HasSuffix(f.Name, "-color")) {
			common = append(common, f)
		} else if f.Usage != Unlisted {
			own = append(own, f)
		}
	})
	return own, common
}

// FlagNames lists the command's options, for completion.
func (c *Command) FlagNames() []string {
	own, common := c.lists()
	names := seq.Map(append(slices.DeleteFunc(own, isSynonym), common...), func(f *flag.Flag) string { return "-" + f.Name })
	sort.Strings(names)
	return names
}

// Strings is an option that may be given many times.
type Strings []string

// String implements flag.Value.
func (s *Strings) String() string { return strings.Join(*s, ",") }

// Set implements flag.Value.
func (s *Strings) Set(v string) error {
	*s = append(*s, v)
	return nil
}

// Given reports whether an option was on the command line.
func Given(fs *flag.FlagSet, name string) (given bool) {
	fs.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	return given
}
