// Package upgrade has the commands that take a region's machines through an upgrade or a reboot in turn. They reach the agents
// through root's socket on a server. An upgrade keeps no plan: what is left to do follows from what the machines report.
// From another machine, it sends the files to a server over SSH and runs there. The leader drives a reboot.
package upgrade

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/binaries"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
)

// Upgrade is "upgrade".
var Upgrade = &base.Command{
	Name: "upgrade", Synopsis: "Upgrade all machines of the cluster, without restarting a task", Args: "[FILE...]", MaxArgs: -1, Offline: true,
	Long: `Give a binary, tarball or package for each architecture, or the folder or URL of a release. A file SHA256SUMS beside them is checked. ` +
		`Every machine checks the new binary, and then they try it in turn, servers first. ` +
		`If one does not become healthy, all return to their old binary. Once all run the new one, it is installed.
The old binary and a snapshot are kept. -back returns to it with what was written since: it says what the old version cannot keep, and asks.
Run it as root on a server. On a machine without an agent, it logs in to a server of the current context, if that goes through SSH.
If the command is interrupted, run it again. Without a FILE it shows what each machine runs.
Exit codes: 0 done or held; 1 refused or failed; 2 held because a machine is away.`,
	Example: "sudo steppe upgrade steppe_*_amd64.deb steppe_*_arm64.deb\nsudo steppe upgrade -hold ./steppe\nsudo steppe upgrade -back\n" +
		"steppe upgrade -ssh root@a https://example.com/steppe/1.2.0",
	New: func() base.Runner { return &request{} },
}

// A command that runs through SSH has no terminal. If askVariable is set, it ends with exitAsk instead of asking, and is then run
// again with -yes. This is no option, because the program on the server may be of the previous release.
const (
	askVariable = "STEPPE_UPGRADE_ASK"
	exitAsk     = 75
)

const dataDirUsage = "The `directory` of this server's state. Default: that of steppe init or join."

// choice holds the options that say which machines are meant.
type choice struct {
	dataDir string
	skip    base.Strings
}

func (c *choice) Flags(fs *flag.FlagSet) {
	fs.StringVar(&c.dataDir, "data-dir", "", dataDirUsage)
	fs.Var(&c.skip, "skip", "Leave out the machine of this `name` or ID; may be given many times.")
}

// request is the command line of an upgrade.
type request struct {
	choice
	hold, back, yes bool
	timeout         time.Duration
	server, context string
}

func (r *request) Flags(fs *flag.FlagSet) {
	r.choice.Flags(fs)
	fs.BoolVar(&r.hold, "hold", false, "Stop when all machines run the new binary, and do not install it.")
	fs.BoolVar(&r.back, "back", false, "Return all machines to the binary that they had before the last upgrade.")
	fs.BoolVar(&r.yes, "yes", false, "With -back, do not ask.")
	fs.DurationVar(&r.timeout, "timeout", 30*time.Second, "The `duration` in which a new agent must become healthy.")
	fs.StringVar(&r.server, "ssh", "", "Send the files to this `server`, written as USER@HOST, and upgrade its cluster.")
	fs.StringVar(&r.context, "context", "", "Do that on a server of the context with this `name`, which must go through SSH.")
}

func (r *request) Run(ctx context.Context, o *base.IO, sources []string) error {
	switch {
	case r.back && (r.hold || len(sources) > 0):
		return errors.New("-back takes neither a file nor -hold")
	case r.hold && len(sources) == 0:
		return errors.New("-hold needs the file of the new version")
	case r.timeout < 5*time.Second:
		return errors.New("-timeout must be at least 5s")
	case r.server != "" && r.context != "":
		return errors.New("give -ssh or -context, not both")
	}
	servers, err := r.servers(o)
	if err != nil {
		return err
	}
	set := &binaries.Set{Packages: true, Say: o.Say}
	defer set.Close()
	for _, source := range sources {
		if err := set.Add(ctx, source, binaries.Architectures); err != nil {
			return unchanged(err)
		}
	}
	if len(servers) == 0 {
		return r.here(ctx, o, set.Files)
	}
	var faults []error
	for _, server := range servers {
		s, err := o.RootShell(ctx, server)
		if err == nil {
			defer s.Close()
			if len(faults) > 0 {
				o.Say("%v\nSo the upgrade runs on %s.", errors.Join(faults...), server)
			}
			return r.there(ctx, o, s, set.Files)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		faults = append(faults, base.On(server, err))
	}
	return unchanged(errors.Join(faults...))
}

func unchanged(err error) error { return fmt.Errorf("%w\nNothing was changed", err) }

// servers returns the machines of which one is to run the upgrade, or none for this machine.
func (r *request) servers(o *base.IO) ([]string, error) {
	if r.server != "" {
		return []string{r.server}, nil
	}
	if r.context == "" && r.dataDir != "" {
		return nil, nil
	}
	all, err := base.ReadContexts()
	name := cmp.Or(r.context, all.InUse())
	c, missing := all.Get(name)
	if _, absent := os.Stat(filepath.Join(base.DataDir(), "agent-id")); r.context == "" && !errors.Is(absent, os.ErrNotExist) {
		if len(c.SSH) > 0 {
			o.Say("This is about the cluster of this machine's own agent. For that of your context, give: -context %s", base.Clean(name))
		}
		return nil, nil
	}
	switch err := cmp.Or(err, missing, c.CheckFinished()); {
	case err != nil:
		return nil, err
	case len(c.SSH) > 0:
		o.Say("This is about the cluster of context %s.", base.Clean(name))
	case r.context != "" && name != base.NoContext:
		return nil, fmt.Errorf("context %s does not go through SSH, and a token cannot upgrade: name a server with -ssh USER@HOST", name)
	}
	return c.SSH, nil
}

// there runs the upgrade on a server, with the program that is installed there.
func (r *request) there(ctx context.Context, o *base.IO, s *ssh.Session, files map[string]*binaries.File) error {
	program, err := s.Installed(ctx)
	if err == nil && program == "" {
		err = errors.New("Steppe is not installed there")
	}
	var paths []string
	if err == nil && len(files) > 0 {
		paths, err = send(ctx, o, s, files)
	}
	if err != nil {
		return unchanged(base.On(s.Name, err))
	}
	args := []string{program, "upgrade", fmt.Sprint("-hold=", r.hold), fmt.Sprint("-back=", r.back), fmt.Sprint("-timeout=", r.timeout)}
	args = slices.Concat(args, []string{"-data-dir=" + r.dataDir}, seq.Map(r.skip, func(name string) string { return "-skip=" + name }), paths)
	follow := func(args []string) (int, error) {
		env := fmt.Sprintf("STEPPE_CONTEXT=%s %s=1 ", base.NoContext, askVariable)
		return s.Follow(ctx, env+strings.Join(seq.Map(args, hint.Quote), " "), func(line string) {
			switch {
			case strings.HasSuffix(line, "matches SHA256SUMS."): // said already, of the user's own file
			case strings.HasPrefix(line, "Version ") || len(paths) == 0 && !r.back:
				o.Print("%s", line)
			default:
				o.Say("%s", line)
			}
		})
	}
	code, err := follow(args)
	if err == nil && code == exitAsk {
		if !r.yes {
			if err := o.Confirm(ctx); err != nil {
				return err
			}
		}
		code, err = follow(append(args, "-yes"))
	}
	switch {
	case err != nil:
		exit := &base.Exit{Code: base.ExitError, Text: fmt.Sprintf("%s: %v.", s.Name, err)}
		if ctx.Err() != nil {
			exit = &base.Exit{Code: base.ExitInterrupt, Text: "Interrupted."}
		}
		exit.Text += " Run the command again to go on, or steppe upgrade -back to return."
		return exit
	case code != base.ExitOK:
		return &base.Exit{Code: code}
	}
	return nil
}

// send copies the files to a server, with their checksums.
func send(ctx context.Context, o *base.IO, s *ssh.Session, files map[string]*binaries.File) (paths []string, err error) {
	dir, err := s.TempDir(ctx, "/var/tmp")
	if err != nil {
		return nil, err
	}
	for _, arch := range seq.SortedKeys(files) {
		content, digest := files[arch].Binary, files[arch].Digest
		if files[arch].Package != nil {
			content, digest = files[arch].Package, files[arch].WholeDigest
		}
		packed, err := ssh.Pack(io.NewSectionReader(content, 0, content.Size()))
		if err != nil {
			return nil, err
		}
		paths = append(paths, dir+"/"+arch)
		if err := o.SendFile(ctx, s, dir+"/"+arch, packed); err != nil {
			return nil, err
		}
		if _, err := s.Run(ctx, fmt.Sprintf("echo '%s  %s' >>%s", digest, arch, hint.Quote(dir+"/SHA256SUMS"))); err != nil {
			return nil, err
		}
	}
	return paths, nil
}
