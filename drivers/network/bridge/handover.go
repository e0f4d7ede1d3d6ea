package bridge

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins/serve"
)

// lingerTime is how long the name server outlasts the rest of its process. The agent kills
// a plugin two seconds after it told it to end.
const lingerTime = 1900 * time.Millisecond

// Serve is the plugin's process. At its end it leaves the networks to its successor at once,
// and answers names while that one starts: an upgrade fails no lookup.
func Serve(dir string) {
	d := New(dir)
	d.handsOver = true
	serve.Network(d)
	d.rest()
	d.services.mu.Lock() // for good: nothing changes the kernel any more
	d.mu.Lock()
	d.turn.Close()
	d.mu.Unlock()
	if d.services.server != nil {
		time.Sleep(lingerTime)
	}
}

// awaitTurn waits until an earlier process has left the networks.
func (d *Driver) awaitTurn() error {
	if !d.handsOver {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(d.files.dir, "turn"), os.O_RDONLY|os.O_CREATE, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // no directory, no networks
	}
	if err != nil {
		return err
	}
	d.mu.Lock()
	d.turn = f
	d.mu.Unlock()
	for end := time.Now().Add(2 * lingerTime); unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil; time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			d.log.Warn(fmt.Sprintf("another process keeps the networks in %s, too: end it", d.files.dir))
			break
		}
	}
	return nil
}
