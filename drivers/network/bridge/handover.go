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

// lingerTime is how long the name server keeps answering during shutdown. The agent kills a plugin two seconds
// after asking it to exit.
const lingerTime = 1900 * time.Millisecond

// Serve runs the plugin's process. At shutdown it hands the networks to its successor immediately, but keeps
// answering DNS queries and translating packets while that one starts, so that none is lost during an upgrade.
func Serve(dir string) {
	d := New(dir)
	d.handsOver = true
	d.spareFor = spareTime
	serve.Network(d)
	d.stopWork()
	d.endSpare(true)
	d.services.mu.Lock() // never unlocked: this process must not change the kernel again
	d.mu.Lock()
	d.turn.Close()
	d.mu.Unlock()
	if d.services.server != nil {
		time.Sleep(lingerTime)
	}
}

// awaitTurn waits until the previous process has released the networks.
func (d *Driver) awaitTurn() error {
	if !d.handsOver {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(d.files.dir, "turn"), os.O_RDONLY|os.O_CREATE, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // without the directory there are no networks to wait for
	}
	if err != nil {
		return err
	}
	d.mu.Lock()
	d.turn = f
	d.mu.Unlock()
	for end := time.Now().Add(2 * lingerTime); unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil; time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			d.log.Warn(fmt.Sprintf("another process also manages the networks in %s: stop it", d.files.dir))
			break
		}
	}
	return nil
}
