package dumps

import (
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/model"
)

var valkey = engine{
	store: storeUnchanged, load: loadValkey, prepare: prepareDirectory, check: checkStaged, keeper: directory{},
	ready: `[ "$(valkey-cli ping)" = PONG ]`,
}

// loadValkey starts no second server, which would need the memory twice. A log of writes may begin with a dump, so the file only
// has to be checked.
func loadValkey(ctx context.Context, r *restore) error {
	said, err := r.lines(ctx, command{script: stage + `
case $(head -c 9 "$work/dump") in REDIS001[2-9] | REDIS00[2-7]?)
  if valkey-cli info server | grep -q '^valkey_version'; then
    echo "it is of Redis 7.4 or later, whose files Valkey cannot read. Copy the keys with a program that sends commands, such as RedisShake" >&2
    exit 1
  fi
esac
valkey-check-rdb "$work/dump" >"$work/log" 2>&1 || {
  echo "it is not a complete dump, or is of a newer version: $(grep -A 1 'RDB ERROR' "$work/log" | tail -n 1)" >&2
  exit 1
}
sed -n 's/^\[info\] \([0-9]*\) keys read/keys: \1/p' "$work/log" >"$work/loaded"
valkey-cli config get maxmemory | tail -n 1
sed -n "s/.*AUX FIELD used-mem = '\([0-9]*\)'/\1/p" "$work/log"
if [ "$(valkey-cli config get appendonly | tail -n 1)" = no ]; then
  ln "$work/dump" "$new/dump.rdb"
else
  mkdir "$new/appendonlydir"
  ln "$work/dump" "$new/appendonlydir/appendonly.aof.1.base.rdb"
  echo 'file appendonly.aof.1.base.rdb seq 1 type b' >"$new/appendonlydir/appendonly.aof.manifest"
fi
[ "$(id -u)" != 0 ] || chown -R "$(stat -c %u:%g "$data")" "$new"
sync -f "$new"`})
	if err != nil {
		return err
	}
	var usable, needed int64
	_, _ = fmt.Sscan(strings.Join(said, " "), &usable, &needed) // not every dump tells what it needs
	if has := int64(max(r.task.Resources.MemoryMB, r.task.Resources.MemoryMaxMB)) << 20; needed > has/10*9 {
		return model.Errorf(model.CodeConflict, "the dump's server used %s of memory, and %s has %s, so nothing was changed. "+
			"Raise it: steppe set -memory SIZE %s",
			humanize.IBytes(uint64(needed)), r.job.ID, humanize.IBytes(uint64(has)), r.here())
	}
	if usable > 0 && needed > usable {
		return r.op.Say(ctx, "The dump may not fit into maxmemory, so keys that expire may be evicted, and writes refused. "+
			"Raise it: steppe set -memory SIZE %s", r.here())
	}
	return nil
}
