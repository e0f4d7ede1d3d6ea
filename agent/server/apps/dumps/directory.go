package dumps

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// exclusive makes a script wait for the end of an earlier load, whose leader may be cut off.
const exclusive = `[ ! -e "$work/lock" ] || { exec 9<"$work/lock"; flock 9; }
`

// stage begins a script that fills the directory $new.
const stage = `: >>"$work/lock"
` + exclusive + `new=$data/` + msg.StagedName + `
rm -rf "$new"
mkdir -m 755 "$new"
`

// directory is the keeper for a server whose data directory is its volume. The node swaps that while the server is stopped.
type directory struct{}

func (directory) call(ctx context.Context, r *restore, op, earlier string) (*msg.CopyResult, error) {
	if r.volume.Closed != "" {
		return nil, r.away(fmt.Errorf("its volume is %s", r.volume.Closed))
	}
	tag := r.tag()
	if r.Accounts != "" && !r.GoesBack {
		tag += "-" + r.Accounts
	}
	conn, err := msg.OpenCopy(ctx, r.node, &msg.CopyStart{NodeID: r.volume.NodeID, Op: op, Volume: *r.volume, Tag: tag, Earlier: earlier})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Result()
}

func (d directory) swap(ctx context.Context, r *restore) error {
	which := "that"
	if r.Earlier != "" {
		which = "its earlier"
	}
	if err := r.op.Say(ctx, "Restarting %s with %s data.", r.job.ID, which); err != nil {
		return err
	}
	_, err := d.call(ctx, r, msg.CopySwap, r.Earlier)
	return err
}

func (d directory) earlier(ctx context.Context, r *restore) ([]string, error) {
	result, err := d.call(ctx, r, msg.CopyEarlier, "")
	if err != nil {
		return nil, err
	}
	return result.Earlier, nil
}

func (d directory) remove(ctx context.Context, r *restore, name string) error {
	_, err := d.call(ctx, r, msg.CopyEarlier, name)
	return err
}

// hasSetAside reports whether this operation's swap has made the earlier data at a path.
func (r *restore) hasSetAside(earlier string) bool {
	return strings.Contains(path.Base(earlier), r.tag())
}

func (directory) where(r *restore, name string) string {
	return name + " on node " + r.volume.NodeName
}

func (directory) kept() string { return "for 30 days" }

// prepareDirectory fails if the node cannot swap the volume.
func prepareDirectory(ctx context.Context, r *restore) error {
	_, err := directory{}.earlier(ctx, r)
	return err
}

// checkStaged returns the description that a load has left. It removes the upload, which would be set aside with the earlier data.
func checkStaged(ctx context.Context, r *restore) (string, error) {
	said, err := r.lines(ctx, command{script: `cat "$work/loaded"; test -d "$data/` + msg.StagedName + `"; rm -f "$work/dump" "$work"/*.sql`})
	return strings.Join(said, " "), err
}
