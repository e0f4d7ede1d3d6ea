//go:build linux

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
)

// isUpgrading reports whether a machine is on its way to a new binary.
func isUpgrading(m *machine) bool {
	return !m.Away && m.Phase != "" && !upgrade.Returns(&m.UpkeepStatus)
}

// isReturning reports whether an interrupted command has staged a machine's previous binary, or come further.
func isReturning(m *machine) bool {
	return upgrade.Returns(&m.UpkeepStatus) && m.Phase != upgrade.Receiving && m.Phase != upgrade.Failed
}

// goBack takes the machines through a trial of their previous binaries, and installs those.
func (c *upgradeCmd) goBack(ctx context.Context) error {
	if absent := c.chosen(away); len(absent) > 0 {
		return unchanged(fmt.Errorf("these machines are away: %s. Wait for them, or leave them out with -skip NAME", namesOf(absent)))
	}
	c.previous = map[string]string{}
	for _, m := range c.chosen(nil) {
		c.previous[m.ID] = m.PreviousDigest
		if isReturning(m) { // this server may run its previous binary already, which passes on no PreviousDigest
			c.previous[m.ID] = m.NextDigest
		}
	}
	todo := c.chosen(func(m *machine) bool { return c.previous[m.ID] != "" })
	if len(todo) == 0 {
		return errors.New("no upgrade is under way, and no machine has a previous binary to return to: see the manual's page on upgrading")
	}
	lowers := slices.ContainsFunc(todo, func(m *machine) bool { return m.Server && !m.OnTrial && m.PreviousLevel < int(upgrade.NewestLevel()) }) &&
		!slices.ContainsFunc(todo, func(m *machine) bool { return m.Self && m.OnTrial }) // the previous binary does not know the request
	if lowers {
		// What the lowering drops must not go for a return that cannot even begin.
		if err := errors.Join(seq.Map(todo, func(m *machine) error { return m.blame(c.spare(ctx, m, 0)) })...); err != nil {
			return unchanged(err)
		}
		if err := c.confirmLowering(ctx); err != nil {
			return err
		}
	}
	fresh := seq.Select(todo, func(m *machine) bool { return !isReturning(m) })
	err := each(fresh, func(m *machine) error {
		return c.order(ctx, m, msg.UpkeepRequest{Op: msg.UpkeepPrevious, Digest: m.PreviousDigest, Timeout: c.timeout})
	})
	if err != nil {
		return unchanged(errors.Join(err, each(fresh, func(m *machine) error { return c.step(ctx, m, msg.UpkeepBack) })))
	}
	// Only now do the staged binaries keep the level from rising again. A server that is not ready refuses its trial.
	if lowers {
		if _, err := c.lower(ctx, false); err != nil {
			return errors.Join(fmt.Errorf("the feature level was not lowered: %w", err), c.endTrials(ctx))
		}
	}
	if err := c.tryAll(ctx, todo); err != nil {
		return err
	}
	// This machine's command is replaced last, because the previous one could not finish this.
	slices.SortStableFunc(todo, func(a, b *machine) int { return bit(a.Self) - bit(b.Self) })
	if err := c.installAll(ctx, todo); err != nil {
		return err
	}
	if packaged := seq.Select(todo, func(m *machine) bool { return m.Packaged }); len(packaged) > 0 {
		c.o.Say("On %s, dpkg goes on listing the newer version, until you install a package.", namesOf(packaged))
	}
	if others := c.chosen(func(m *machine) bool { return m.Version != todo[0].Version }); len(others) > 0 {
		return fmt.Errorf("%s did not go back, for lack of a previous binary: install version %s there by hand", namesOf(others), todo[0].Version)
	}
	return nil
}

// abandonReturn ends a return that was interrupted. It would keep the feature level low.
func (c *upgradeCmd) abandonReturn(ctx context.Context) error {
	returning := c.chosen(func(m *machine) bool { return upgrade.Returns(&m.UpkeepStatus) })
	switch {
	case len(returning) == 0:
		return nil
	case slices.ContainsFunc(returning, accepted):
		return errors.New("the previous version is being installed: finish with steppe upgrade -back, and upgrade then")
	}
	return c.endTrials(ctx)
}

func (c *upgradeCmd) confirmLowering(ctx context.Context) error {
	plan, err := c.lower(ctx, true)
	switch {
	case err != nil:
		return unchanged(err)
	case c.yes && os.Getenv(askVariable) != "": // the command at the other end of SSH has shown it
	case !c.o.SayLowering(plan) || c.yes:
	case os.Getenv(askVariable) != "":
		return &base.Exit{Code: exitAsk}
	default:
		return c.o.Confirm(ctx)
	}
	return nil
}

func (c *upgradeCmd) lower(ctx context.Context, dryRun bool) (*api.Lowering, error) {
	out := new(api.Lowering)
	return out, base.Retry(ctx, c.patience, func() error {
		_, err := c.socket.Put(ctx, admin.LowerPath, nil, &msg.FeatureLowerRequest{DryRun: dryRun}, out)
		return err
	})
}

// sayWayBack tells how the last upgrade can be taken back.
func (c *upgradeCmd) sayWayBack() {
	self := seq.Find(slices.Values(c.machines), func(m *machine) bool { return m.Self })
	if self == nil || self.PreviousDigest == "" {
		return
	}
	c.o.Say("Each server has a snapshot from the upgrade, as %s.", filepath.Join(c.dataDir, upgrade.SnapshotFile))
	c.o.Say("To return with all that was written since: steppe upgrade -back")
}
