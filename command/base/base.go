// Package base is what all commands share: options of the client, output, exit
// codes, help. A command is a value; the tree is a list of them.
//
//	var Stop = &base.Command{
//		Name: "job stop", Synopsis: "Stop a job", Args: "JOB", MinArgs: 1, MaxArgs: 1,
//		Example: "steppe job stop web",
//		New:     func() base.Runner { return &stop{} },
//	}
//
// Invariants:
//
//   - Data goes to stdout, and messages for the user to stderr; nothing else is printed on stdout.
//   - A command returns an error; its text is printed once, here, and its exit
//     code is ExitError unless it is an Exit.
//   - Text that came from elsewhere is cleaned of control characters, except
//     what a task wrote (logs, files) and JSON.
//   - Escape sequences are written to terminals only, but for -force-color.
package base

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// Exit codes, as `steppe help exit-codes` lists them.
const (
	ExitOK        = 0
	ExitError     = 1
	ExitPlacement = 2   // the request was valid, but not everything could be placed
	ExitUnknown   = 127 // no such command
	ExitInterrupt = 130 // Ctrl-C
)

// Exit is an error with an exit code; an empty text prints nothing.
type Exit struct {
	Code int
	Text string
	// Cause, which may be nil, gives -json the error's code.
	Cause error
}

// ExitFor returns an Exit with the text of an error.
func ExitFor(code int, cause error) *Exit {
	return &Exit{Code: code, Text: cause.Error(), Cause: cause}
}

// Error returns the text.
func (e *Exit) Error() string { return e.Text }

// Unwrap returns the cause.
func (e *Exit) Unwrap() error { return e.Cause }

// Command is one subcommand of the CLI.
//
// Commands use the standard flag package and no framework. Existing scripts write long options with one dash, and
// options may come before or after the arguments.
type Command struct {
	Name     string // "job run"
	Synopsis string // one line, without a full stop
	Args     string // the arguments after the options: "FILE"
	Long     string // paragraphs, wrapped by the printer
	Example  string // command lines, one a line
	MinArgs  int
	MaxArgs  int // -1: any
	// Verbatim, if above 0, is the number of arguments after which option parsing stops. The rest is passed
	// through as another program's command line.
	Verbatim int
	// Offline commands need no agent, and so have no connection options.
	Offline bool
	// StopsSlowly marks a command that must clean up the machine after Ctrl-C, and is given the time for that. Any
	// other command is abandoned if it has not returned within a second.
	StopsSlowly bool
	// WarnsOfRisks marks a command that says so if it has made the loss of a machine cost more.
	WarnsOfRisks bool
	// Local is set for a command that root can also run through the local agent's Unix socket. It is the API path
	// that useLocal probes.
	Local string
	// Unavailable says why the command cannot run on this system. It is printed whatever the options are.
	Unavailable string
	// Alias is the name of the command that this one is a shorter form of.
	Alias string
	// Fault is the exit code of errors; 0 means ExitError.
	Fault int
	New   func() Runner
}

// Runner is one execution of a command. Its fields hold the parsed options.
type Runner interface {
	// Flags registers the command's own options.
	Flags(fs *flag.FlagSet)
	// Run does the work; args are what is left of the command line, their number
	// within MinArgs and MaxArgs.
	Run(ctx context.Context, o *IO, args []string) error
}

// TokenOwner is a Runner that never uses the user's token.
type TokenOwner interface {
	// Token returns the one that it uses instead, which is not empty.
	Token() (string, error)
}

// MCPTokenVariable has the token of a coding agent.
const MCPTokenVariable = "STEPPE_MCP_TOKEN"

// Run parses the arguments and runs the command; it returns the exit code.
func (c *Command) Run(args []string, in io.Reader, out, errOut io.Writer) int {
	return c.RunWith(api.FromEnv(), args, in, out, errOut)
}

// RunWith is like Run, with the settings of the client given instead of read from the environment.
func (c *Command) RunWith(client api.Config, args []string, in io.Reader, out, errOut io.Writer) int {
	out, flushOut := guard(out)
	defer flushOut()
	errOut, flushErr := guard(errOut)
	defer flushErr()
	o := &IO{In: in, Out: out, Err: errOut, client: client, json: &jsonOutput{}}
	defer o.disconnect()
	r := c.New()
	fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	c.flags(fs, o, r)
	checkForeign := c.foreignFlags(fs)
	if rewriter, ok := r.(Rewriter); ok {
		args = rewriter.Rewrite(args)
	}
	rest, err := parseAnywhere(fs, args, c.Verbatim)
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(out, c.Help())
		return ExitOK
	}
	if err := c.checkArguments(fs, rest, err); err != nil {
		o.json.isWanted = asksForJSON(fs, args)
		return c.conclude(o, err)
	}
	o.terminal()
	if err := checkForeign(o); err != nil {
		o.json.isWanted = asksForJSON(fs, args)
		return c.conclude(o, err)
	}
	c.warnOfMeanings(fs, o)
	c.chooseJSON(fs, o, rest)
	if o.wantsOutcome {
		return c.withOutcome(o, func() error { return c.execute(fs, r, o, rest) })
	}
	return c.conclude(o, c.execute(fs, r, o, rest))
}

func (c *Command) checkArguments(fs *flag.FlagSet, args []string, parseErr error) error {
	var text string
	switch {
	case c.Unavailable != "":
		return &Exit{Code: ExitError, Text: c.Unavailable}
	case parseErr != nil:
		text = optionError(fs, parseErr)
	case len(args) < c.MinArgs:
		text = fmt.Sprintf("Too few arguments: %s takes %s.", c.Name, c.Args)
	case c.MaxArgs >= 0 && len(args) > c.MaxArgs:
		text = fmt.Sprintf("Too many arguments: %s takes %s, not %q.", c.Name, cmp.Or(c.Args, "none"), args)
	default:
		return nil
	}
	return ExitFor(cmp.Or(c.Fault, ExitError), model.Errorf(model.CodeInvalid, "%s\nFor help: steppe %s -help", text, c.Name))
}

// connect makes the client, from the options, the environment, the context and the saved credentials, in that order.
func (o *IO) connect(fs *flag.FlagSet) (err error) {
	if err := o.useContext(fs); err != nil {
		return err
	}
	if o.reason != nil {
		o.client.Reason = o.reason.Value.String()
	}
	cfg := o.WithSaved(o.client)
	if !meansThisAgent(fs) {
		cfg = o.failOver(cfg)
	}
	client, err := api.New(cfg)
	if err != nil {
		return err
	}
	var once sync.Once // a command may write an object in several steps
	o.Client = client.WithNotices(func(text string) { once.Do(func() { o.Say("Note: %s", Clean(text)) }) })
	return nil
}

func (c *Command) execute(fs *flag.FlagSet, r Runner, o *IO, args []string) error {
	if err := o.checkWatchFlags(fs); err != nil {
		return err
	}
	if owner, ok := r.(TokenOwner); ok {
		token, err := owner.Token()
		if err != nil {
			return err
		}
		o.client.Token = token
	}
	if !c.Offline {
		if err := o.connect(fs); err != nil {
			return err
		}
		if err := o.logIn(); err != nil {
			return err
		}
		if c.mayList() {
			o.Client = o.Client.Strict()
		}
	}
	if o.client.At.IsZero() {
		o.useLocal(c.Local)
	} else {
		shown.Store(&o.client.At)
		defer shown.Store(nil)
		o.Say("As of %s %s:", o.client.At.Local().Format("Mon"), Time(o.client.At))
	}
	if o.client.Stale && !c.Offline && !o.OnlyLocal && o.LacksLeader() {
		o.Say("The cluster has no leader: this is one server's last copy, and may be out of date.")
	}
	warnOfRisks := func() {}
	if c.WarnsOfRisks && !Given(fs, "detach") && !Given(fs, "dry-run") && !Given(fs, "output") {
		warnOfRisks = o.watchRisks()
	}
	err := c.runInterruptibly(r, o, args)
	if err == nil && !c.Offline && o.client.At.IsZero() {
		warnOfRisks()
		o.learnServers()
	}
	return o.explainLocal(err)
}

// mayList reports whether the command may print a list. The others may create the namespace in which they look.
func (c *Command) mayList() bool {
	words := strings.Fields(cmp.Or(c.Alias, c.Name))
	return slices.Contains([]string{"list", "status", "ps"}, words[len(words)-1])
}

// report prints what went wrong and maps it to an exit code.
func (c *Command) report(o *IO, err error) int {
	var exit *Exit
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &exit):
		if exit.Text != "" {
			o.Say("%s", exit.Text)
		}
		return exit.Code
	case errors.Is(err, context.Canceled):
		return ExitInterrupt
	case errors.Is(err, syscall.EPIPE):
		return ExitOK // whoever reads our output has closed the pipe
	}
	o.Say("%s %s", o.Paint(Red, "Error:"), strings.TrimSpace(err.Error()))
	o.explainSavedToken(err)
	switch {
	case errors.Is(err, api.ErrNoAgent):
		o.Say("Is an agent running there? Start one with `steppe agent -dev`, or name another with -address or STEPPE_ADDR.")
	case o.Client != nil && errors.As(err, new(*model.Error)) && retry.NotRefused(err):
		o.diagnose()
	}
	return cmp.Or(c.Fault, ExitError)
}

// diagnose asks the agent whether the region is unknown or has no leader, and says what helps.
func (o *IO) diagnose() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if region := o.Client.Config().Region; region != "" {
		if known, err := o.Client.WithRegion("").Cluster().Regions(ctx); err == nil && !slices.Contains(known, region) {
			o.Say("The regions that the agent knows: %s", Clean(strings.Join(known, ", ")))
			return
		}
	}
	if !o.client.Stale && o.LacksLeader() {
		o.Say("The cluster has no leader at the moment; steppe server list shows which servers are alive.")
		o.Say("Commands that only read can do without a leader: add -stale. What they show may be a little behind.")
	}
}

// LacksLeader reports whether a server answers, and knows of no leader.
func (o *IO) LacksLeader() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	meta, err := o.Client.Get(ctx, "/v1/namespaces", &api.Query{Stale: true}, nil)
	return err == nil && !meta.KnownLeader
}
