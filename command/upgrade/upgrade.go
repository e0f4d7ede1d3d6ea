//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/binaries"
	"github.com/steppe-project/steppe/internal/seq"
)

// upgradeCmd is an upgrade that runs on a server.
type upgradeCmd struct {
	fleet
	hold, back, yes bool
	timeout         time.Duration
	releases        map[string]*binaries.File // by architecture
	// previous has the digests of the binaries that the machines return to, by their IDs. It is nil for an upgrade.
	previous map[string]string
}

// here upgrades the cluster that this machine is a server of.
func (r *request) here(ctx context.Context, o *base.IO, files map[string]*binaries.File) error {
	c := &upgradeCmd{fleet: fleet{choice: r.choice}, hold: r.hold, back: r.back, yes: r.yes, timeout: r.timeout, releases: files}
	c.patience = c.timeout + 2*answerPatience
	switch err := c.survey(ctx, o, max(c.timeout/2, answerPatience)); {
	case err != nil:
		return err
	case c.back && len(c.chosen(isUpgrading)) > 0:
		return c.endTrials(ctx)
	case c.back:
		return c.goBack(ctx)
	case len(files) == 0:
		o.Table([]string{"Machine", "Role", "Version", "SHA-256", "Upgrade", "Problem"}, base.Rows(c.chosen(nil), func(m *machine) []string {
			problem, _, _ := strings.Cut(cmp.Or(m.Trouble, m.Failure, m.Refusal), "\n")
			phase := strings.Replace(cmp.Or(m.Phase, "-"), upgrade.Running, "on trial", 1)
			return []string{m.Name, []string{"client", "server"}[bit(m.Server)], m.Version, fmt.Sprintf("%.12s", m.Digest), phase, problem}
		}))
		c.sayWayBack()
		return nil
	}
	return c.forward(ctx)
}

func onTrial(m *machine) bool { return m.OnTrial }

func accepted(m *machine) bool { return m.Phase == upgrade.Accepted }

// target returns the digest of the binary that a machine is to get, or "".
func (c *upgradeCmd) target(m *machine) string {
	if r := c.releases[m.Arch]; r != nil {
		return r.Digest
	}
	return c.previous[m.ID]
}

// installed reports whether the upgrade of a machine is complete.
func (c *upgradeCmd) installed(m *machine) bool {
	return m.Digest == c.target(m) && m.Digest != "" && !m.OnTrial
}

func (c *upgradeCmd) forward(ctx context.Context) error {
	if err := c.abandonReturn(ctx); err != nil {
		return err
	}
	absent := c.chosen(away)
	todo := c.chosen(func(m *machine) bool { return !m.Away && !c.installed(m) })
	failed := seq.Select(todo, func(m *machine) bool { return m.Phase == upgrade.Failed })
	if len(failed) > 0 && slices.ContainsFunc(todo, onTrial) && !slices.ContainsFunc(todo, accepted) {
		return c.giveUp(ctx, each(failed, failure))
	}
	if err := errors.Join(seq.Map(todo, func(m *machine) error { return m.blame(c.obstacle(ctx, m)) })...); err != nil {
		return fmt.Errorf("%w\nNothing was changed. -skip NAME leaves a machine out", err)
	}
	if err := c.stageAll(ctx, todo); err != nil {
		return err
	}
	if err := c.tryAll(ctx, todo); err != nil {
		return err
	}
	switch {
	case len(absent) > 0:
		return &base.Exit{Code: base.ExitPlacement, Text: fmt.Sprintf("These machines are away: %s. All others run the new binary, and the upgrade is held.\n"+
			"Run the command again when they are back, or with -skip NAME to finish without them.", namesOf(absent))}
	case c.hold && len(todo) > 0:
		c.o.Say("The upgrade is held, and new features wait. To finish, run the command without -hold. To return: steppe upgrade -back")
		return nil
	}
	if err := c.installAll(ctx, todo); err != nil {
		return err
	}
	c.sayWayBack()
	return nil
}

func (c *upgradeCmd) tryAll(ctx context.Context, todo []*machine) error {
	err := c.inTurn(todo, "runs", func(m *machine) error { return c.try(ctx, m) })
	if err == nil { // the first ones may have failed since their turn
		err = each(todo, func(m *machine) error { return c.awaitTrial(ctx, m) })
	}
	if err != nil {
		return c.giveUp(ctx, err)
	}
	return nil
}

func (c *upgradeCmd) installAll(ctx context.Context, todo []*machine) error {
	// No machine installs until none can return by itself, because the last server to install opens the new feature level.
	err := each(todo, func(m *machine) error { return c.step(ctx, m, msg.UpkeepAccept) })
	if err == nil {
		err = c.inTurn(todo, "has installed", func(m *machine) error { return c.install(ctx, m) })
	}
	if err != nil {
		return fmt.Errorf("%w\nThe upgrade is not finished: remove the cause, and run the command again", err)
	}
	c.summarize()
	return nil
}

// obstacle says why a machine cannot be upgraded.
func (c *upgradeCmd) obstacle(ctx context.Context, m *machine) error {
	switch r := c.releases[m.Arch]; {
	case m.Refusal != "":
		return errors.New(m.Refusal)
	case r == nil:
		return fmt.Errorf("it needs a file for %s, not for %s", m.Arch, strings.Join(seq.SortedKeys(c.releases), " or "))
	case m.OnTrial && m.Digest != r.Digest:
		return fmt.Errorf("it is in the middle of an upgrade to another binary (%s): finish that, or run steppe upgrade -back", m.Version)
	case m.OnTrial:
		return nil
	case !healthy(m):
		return errors.New("it is not healthy: " + m.Trouble)
	case m.Packaged && r.Package == nil:
		c.o.Say("Warning: %s has Steppe from the package, and dpkg will go on listing the old version.", base.Clean(m.Name))
	}
	return c.spare(ctx, m, 0)
}

// stageAll has every machine receive and check its files, before any restarts.
func (c *upgradeCmd) stageAll(ctx context.Context, todo []*machine) error {
	fresh := seq.Select(todo, func(m *machine) bool { return !m.OnTrial })
	if len(fresh) == 0 {
		return nil
	}
	c.o.Say("Sending the new binary to %s.", namesOf(fresh))
	err := each(fresh, func(m *machine) error { return c.stage(ctx, m) })
	if i := slices.IndexFunc(todo, func(m *machine) bool { return m.NextVersion != todo[0].NextVersion }); err == nil && i >= 0 {
		err = fmt.Errorf("the files are of different versions: %q and %q", todo[0].NextVersion, todo[i].NextVersion)
	}
	if err != nil {
		return unchanged(errors.Join(err, each(fresh, func(m *machine) error { return c.step(ctx, m, msg.UpkeepBack) })))
	}
	c.o.Say("Each has checked version %s.", base.Clean(todo[0].NextVersion))
	return nil
}

func (c *upgradeCmd) stage(ctx context.Context, m *machine) error {
	r := c.releases[m.Arch]
	begin := msg.UpkeepRequest{Op: msg.UpkeepBegin, Digest: r.Digest, Size: r.Binary.Size(), Timeout: c.timeout}
	files := []*io.SectionReader{r.Binary}
	if m.Packaged && r.Package != nil {
		begin.PackageDigest = r.WholeDigest
		begin.Size += r.Package.Size()
		files = append(files, r.Package)
	}
	if err := c.order(ctx, m, begin); err != nil {
		return err
	}
	if err := c.await(ctx, m, c.patience, healthy); err != nil {
		return err
	}
	if m.Phase == upgrade.Staged {
		files = nil
	}
	for _, f := range files {
		q := &api.Query{Params: map[string]string{"agent": m.ID, "digest": r.Digest, "package": strconv.FormatBool(f == r.Package)}}
		if err := base.Retry(ctx, c.patience, func() error {
			resp, err := c.socket.Do(ctx, http.MethodPut, admin.MachineFilePath, q, io.NewSectionReader(f, 0, f.Size()))
			if err != nil {
				return err
			}
			return resp.Body.Close()
		}); err != nil {
			return err
		}
	}
	if err := c.step(ctx, m, msg.UpkeepCheck); err != nil {
		return err
	}
	return c.await(ctx, m, c.patience, healthy)
}

func (c *upgradeCmd) step(ctx context.Context, m *machine, op string) error {
	return c.order(ctx, m, msg.UpkeepRequest{Op: op, Digest: c.target(m)})
}

// inTurn calls do for one server at a time, and then for clients in groups that begin with one and grow, until it fails.
func (c *upgradeCmd) inTurn(list []*machine, verb string, do func(*machine) error) error {
	for clients := 0; len(list) > 0; {
		group := list[:min(max(clients, 1), atOnce, len(list))]
		if err := each(group, do); err != nil {
			return err
		}
		for _, m := range group {
			c.o.Say("  %s %s %s", base.Clean(m.Name), verb, base.Clean(m.Version))
			clients += bit(!m.Server)
		}
		list = list[len(group):]
	}
	return nil
}

func (c *upgradeCmd) try(ctx context.Context, m *machine) error {
	if !m.OnTrial {
		if err := c.restart(ctx, m, msg.UpkeepTry); err != nil {
			return err
		}
	}
	return c.awaitTrial(ctx, m)
}

func (c *upgradeCmd) restart(ctx context.Context, m *machine, op string) error {
	// An agent that cannot reach a leader cannot announce its stop, and its tasks would be replaced.
	if err := c.await(ctx, m, c.patience, healthy); err != nil {
		return err
	}
	if err := c.spare(ctx, m, c.patience); err != nil {
		return err
	}
	return c.step(ctx, m, op)
}

func (c *upgradeCmd) awaitTrial(ctx context.Context, m *machine) error {
	err := c.await(ctx, m, c.patience, func(m *machine) bool {
		return m.Phase == upgrade.Failed || m.Phase == "" || healthy(m) && (m.Phase == upgrade.Running || accepted(m))
	})
	if err == nil && !m.OnTrial {
		return failure(m)
	}
	return err
}

func failure(m *machine) error {
	return fmt.Errorf("it has returned to %s: %s", m.Version, cmp.Or(m.Failure, "somebody else has ended its upgrade"))
}

func (c *upgradeCmd) install(ctx context.Context, m *machine) error {
	if err := c.restart(ctx, m, msg.UpkeepInstall); err != nil {
		return err
	}
	return c.await(ctx, m, c.patience, func(m *machine) bool { return c.installed(m) && healthy(m) })
}

// giveUp returns all machines after one has failed.
func (c *upgradeCmd) giveUp(ctx context.Context, why error) error {
	if ctx.Err() != nil {
		return &base.Exit{Code: base.ExitInterrupt, Text: "Interrupted. Run the command again to go on, or steppe upgrade -back to return."}
	}
	c.o.Say("%v", why)
	if c.previous != nil {
		return cmp.Or(c.endTrials(ctx), errors.New("the previous version does not work, so the machines keep the present one"))
	}
	return cmp.Or(c.endTrials(ctx), errors.New("the upgrade has failed, and was taken back"))
}

// endTrials returns the machines to their installed binaries.
func (c *upgradeCmd) endTrials(ctx context.Context) error {
	if list := c.chosen(accepted); len(list) > 0 {
		return fmt.Errorf("the new binary is being installed on %s: finish with steppe upgrade FILE, and go back then", namesOf(list))
	}
	list := c.chosen(func(m *machine) bool { return !m.Away && m.Phase != "" })
	// A failure is forgotten last, so that a command that resumes this one goes back too.
	slices.Reverse(list)
	slices.SortStableFunc(list, func(a, b *machine) int { return bit(b.OnTrial) - bit(a.OnTrial) })
	var errs []error
	for _, m := range list {
		if m.OnTrial {
			c.o.Say("  %s returns", base.Clean(m.Name))
			_ = c.spare(ctx, m, answerPatience) // a moment without a leader is better than staying with a bad binary
		}
		err := c.order(ctx, m, msg.UpkeepRequest{Op: msg.UpkeepBack})
		if err == nil {
			err = c.await(ctx, m, c.patience, func(m *machine) bool { return !m.OnTrial && healthy(m) })
		}
		errs = append(errs, m.blame(err))
	}
	if absent := c.chosen(away); len(absent) > 0 {
		errs = append(errs, fmt.Errorf("these machines are away: %s. When they are back, run: steppe upgrade -back", namesOf(absent)))
	}
	c.summarize()
	return errors.Join(errs...)
}

func (c *upgradeCmd) summarize() {
	by := map[string][]*machine{}
	for _, m := range c.chosen(func(m *machine) bool { return !m.Away }) {
		build := fmt.Sprintf("%s (%s, SHA-256 %.12s)", m.Version, m.Arch, m.Digest)
		by[build] = append(by[build], m)
	}
	for _, build := range seq.SortedKeys(by) {
		c.o.Print("Version %s runs on %s.", base.Clean(build), namesOf(by[build]))
	}
	if len(c.skip) > 0 {
		again := "The same command"
		if c.back {
			again = "steppe upgrade -back" // the previous version's command may lack this one's options
		}
		c.o.Say("Left out: %s. %s does the rest later.", strings.Join(c.skip, " "), again)
	}
}
