package base

import (
	"context"
	"flag"
	"io"
	"strings"

	"github.com/steppe-project/steppe/api"
)

// RunWithin runs c inside another command, using that command's API client. All output, including errors, goes to out without
// terminal formatting, and there is no input. It stops when ctx ends, not on a signal.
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

// CurrentToken returns the token that a command would use if it started now. That differs from this command's token if the user
// has logged in since it started.
func (o *IO) CurrentToken() string {
	quiet := &IO{Err: io.Discard, ContextName: o.ContextName} // unreadable credentials were already reported at startup
	return quiet.WithSaved(o.client).Token
}
