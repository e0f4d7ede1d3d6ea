package allocdir

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/tasks"
)

// keyName is the file in secrets/ with the key that encrypts the task's records (see Seal).
const (
	keyName  = ".steppe-key"
	keyBytes = 32
)

// SecretsPath returns the path, within the allocation's directory, of the directory that the task sees as secrets/.
func (d *Dir) SecretsPath(task string) string {
	return path.Join(task, tasks.Secrets(d.TaskPath(task)))
}

// InMemory reports whether a task's secrets/ is a file system of its own.
func (d *Dir) InMemory(task string) bool {
	var outer, inner unix.Stat_t
	return unix.Lstat(d.TaskPath(task), &outer) == nil && unix.Lstat(filepath.Join(d.TaskPath(task), Secrets), &inner) == nil && outer.Dev != inner.Dev
}

// mountSecrets puts a tmpfs on secrets/. Without the right to mount, the directory stays on disk.
func (d *Dir) mountSecrets(task string, sizeMB int) error {
	if d.InMemory(task) {
		return nil
	}
	at := filepath.Join(d.TaskPath(task), Secrets)
	if err := build(d.TaskPath(task), []entry{{"", 0o777 | os.ModeSticky}, {Secrets, 0o700}}); err != nil {
		return err
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV
	options := fmt.Sprintf("mode=0700,size=%dm", sizeMB)
	err := unix.Mount("tmpfs", at, "tmpfs", flags, options+",noswap")
	if errors.Is(err, unix.EINVAL) { // noswap is unsupported before Linux 6.4, and in user namespaces
		err = unix.Mount("tmpfs", at, "tmpfs", flags, options)
	}
	if err != nil && !errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("mount a tmpfs on secrets/: %w", err)
	}
	return nil
}

// DropSecrets empties a task's secrets/, which also makes its encrypted records (see Seal) unreadable.
func (d *Dir) DropSecrets(task string) error {
	at := filepath.Join(d.TaskPath(task), Secrets)
	if d.InMemory(task) {
		return unix.Unmount(at, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	}
	return os.RemoveAll(at)
}

func sealer(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal stores an encrypted record. The ciphertext goes in private/, out of the task's reach, and the key in
// secrets/, which is in memory. So the record survives an agent restart but not a reboot.
func (d *Dir) Seal(task, name string, record any) error {
	d.sealing.Lock()
	defer d.sealing.Unlock()
	keyPath := path.Join(task, Secrets, keyName)
	key, err := d.Read(keyPath, keyBytes)
	if err != nil || len(key) != keyBytes {
		key = make([]byte, keyBytes)
		rand.Read(key)
		if err := d.Write(task, File{Path: keyPath, Data: key, Mode: 0o600, UID: -1, GID: -1}); err != nil {
			return err
		}
	}
	aead, err := sealer(key)
	if err != nil {
		return err
	}
	data, err := json.Marshal(record)
	if err != nil {
		return err
	}
	file := filepath.Join(d.PrivatePath(task), name+".sealed")
	if err := os.WriteFile(file+".new", aead.Seal(nil, nil, data, []byte(name)), 0o600); err != nil {
		return err
	}
	// Renaming over a file makes ext4 flush it at once. That is wasted on a record that does not survive a reboot,
	// so swap the files instead.
	if unix.Renameat2(unix.AT_FDCWD, file+".new", unix.AT_FDCWD, file, unix.RENAME_EXCHANGE) == nil {
		return os.Remove(file + ".new")
	}
	return os.Rename(file+".new", file)
}

// Unseal decrypts a record that Seal stored, and reports whether it succeeded.
func (d *Dir) Unseal(task, name string, record any) bool {
	data, err := os.ReadFile(filepath.Join(d.PrivatePath(task), name+".sealed"))
	if err != nil {
		return false
	}
	key, _ := d.Read(path.Join(task, Secrets, keyName), keyBytes)
	aead, err := sealer(key)
	if err == nil {
		data, err = aead.Open(nil, nil, data, []byte(name))
	}
	return err == nil && json.Unmarshal(data, record) == nil
}
