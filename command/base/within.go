package base

import (
	"context"
	"flag"
	"io"
	"strings"

	"github.com/steppe-project/steppe/api"
)

// RunWithin runs c as a part of another command, with that one's client. It prints to out, errors included, as it would
// to a file, and it has no input. It ends with ctx, and not at a signal.
func (c *Command) RunWithin(ctx context.Context, client *api.Client, args []string, out io.Writer) int {
	o := &IO{In: strings.NewReader(""), Out: out, Err: out, Client: client, client: client.Config()}
	r := c.New()
	fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	r.Flags(fs)
	rest, err := parseAnywhere(fs, args, c.Verbatim)
	if err == nil {
		err = r.Run(ctx, o, rest)
	}
	return c.report(o, err)
}

// Colored reports whether standard output may have colours.
func (o *IO) Colored() bool { return o.outColor }

// CurrentToken returns the token that a command would use if it started now. A login since then may have saved another.
func (o *IO) CurrentToken() string {
	quiet := &IO{Err: io.Discard, ContextName: o.ContextName} // the start of the command has warned of unreadable credentials
	return quiet.WithSaved(o.client).Token
}
