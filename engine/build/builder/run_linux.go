package builder

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	securejoin "github.com/cyphar/filepath-securejoin"
	"github.com/opencontainers/cgroups/manager"
	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/entry/embedded"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/engine/build/files"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/plugins"
)

// runKey covers a command, its environment and the files that it mounts, but no secret and no cache mount's content.
func (b *build) runKey(ctx context.Context, r *dockerfile.Run) (string, error) {
	keyed := *r
	keyed.Proxy = nil
	keyed.Mounts = slices.Clone(r.Mounts)
	for i, m := range r.Mounts {
		if _, given := b.secret(m.ID); m.Type == dockerfile.MountSecret && m.Required && !given {
			return "", fmt.Errorf("the secret %s is required: give it with -secret id=%[1]s,src=FILE, or steppe env set -build", m.ID)
		}
		if m.Type != dockerfile.MountBind {
			continue
		}
		from, err := b.source(m.From)
		if err != nil {
			return "", err
		}
		if keyed.Mounts[i].Data, err = files.Hash(ctx, from, &dockerfile.Copy{Sources: []string{m.Source}}); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(keyed)
	return string(text), err
}

// step is a RUN on its way to a container.
type step struct {
	*build
	spec   *entry.Spec
	caches map[string]*cache.Entry
}

// runStep runs a container whose changes go to dir.
func (b *build) runStep(ctx context.Context, s *stage, r *dockerfile.Run, dir string) error {
	spec, err := b.container()
	if err != nil {
		return err
	}
	spec.Root = filepath.Join(b.memory, filepath.Base(dir))
	spec.Args = r.Args
	spec.Env = slices.Concat(r.Proxy, r.Env)
	spec.Cwd = cmp.Or(r.Dir, "/")
	spec.Image.Dir = dir
	spec.Image.User = r.User
	spec.Config.Cgroups.Path += "/" + filepath.Base(dir)
	if r.NoNetwork {
		oci.Network(spec.Config, &plugins.NetworkIsolation{Mode: plugins.NetNone})
	}
	st := &step{build: b, spec: spec, caches: map[string]*cache.Entry{}}
	defer st.releaseCaches()
	// All builds lock their cache mounts in one order, so that no two wait for each other.
	for _, m := range slices.SortedStableFunc(slices.Values(r.Mounts), func(a, b dockerfile.Mount) int { return strings.Compare(a.ID, b.ID) }) {
		if err := st.addMount(ctx, m); err != nil {
			return err
		}
	}
	slices.SortStableFunc(spec.Config.Mounts, func(a, b *configs.Mount) int {
		return strings.Count(a.Destination, "/") - strings.Count(b.Destination, "/")
	})
	points, err := os.MkdirTemp(b.scratch, "")
	if err != nil {
		return err
	}
	if err := b.changing(s, st.makeMountPoints)(points); err != nil {
		return err
	}
	spec.Image.Layers = slices.Concat([]string{upper(points)}, s.dirs)
	return st.run(ctx)
}

func (s *step) releaseCaches() {
	for _, e := range s.caches {
		e.Close()
	}
}

func (s *step) addMount(ctx context.Context, m dockerfile.Mount) (err error) {
	mount := oci.Bind("", filepath.Clean(m.Target), m.ReadOnly || m.Type == dockerfile.MountSecret)
	switch m.Type {
	case dockerfile.MountTmpfs:
		mount = &configs.Mount{Device: "tmpfs", Source: "tmpfs", Destination: mount.Destination, Flags: unix.MS_NOSUID | unix.MS_NODEV}
		mount.Data = fmt.Sprint("mode=1777,size=", cmp.Or(m.Size, s.spec.Config.Cgroups.Memory))
	case dockerfile.MountBind:
		mount.Source, err = s.bindSource(m)
	case dockerfile.MountCache:
		mount.Source, err = s.cacheSource(ctx, m)
	case dockerfile.MountScript:
		mount.Source, err = s.memoryFile(m, []byte(m.Data))
	case dockerfile.MountSecret:
		secret, given := s.secret(m.ID)
		if m.Env != "" && bytes.IndexByte(secret, 0) >= 0 {
			return fmt.Errorf("the secret %s has a zero byte, which a variable cannot hold: mount it as a file", m.ID)
		}
		if given && m.Env != "" {
			s.spec.Env = append(s.spec.Env, m.Env+"="+string(secret))
		}
		if !given || m.Target == "" {
			return nil
		}
		mount.Source, err = s.memoryFile(m, secret)
	}
	s.spec.Config.Mounts = append(s.spec.Config.Mounts, mount)
	return err
}

// bindSource mounts the files anew for each step, so that what it writes there is discarded.
func (s *step) bindSource(m dockerfile.Mount) (string, error) {
	layers := []string{s.context.Dir}
	if m.From != dockerfile.NoStage {
		layers = s.stages[m.From].dirs
	}
	root, err := s.mount(layers, "")
	if err != nil {
		return "", err
	}
	return files.Source{Dir: root, Context: m.From == dockerfile.NoStage}.Resolve(m.Source)
}

func (s *step) cacheSource(ctx context.Context, m dockerfile.Mount) (string, error) {
	if s.caches[m.ID] == nil {
		e, err := s.cache.Take(ctx, cache.Key(s.Tenant, "mount", m.ID))
		if err != nil {
			return "", err
		}
		s.caches[m.ID] = e
	}
	dir := filepath.Join(s.caches[m.ID].Dir, fmt.Sprintf("files-%d-%d-%o", m.UID, m.GID, m.Mode))
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
		if err != nil {
			return dir, err
		}
		return dir, setOwner(dir, m)
	}
	return dir, nil
}

func (s *step) memoryFile(m dockerfile.Mount, data []byte) (string, error) {
	dir, err := os.MkdirTemp(s.memory, "")
	if err != nil {
		return "", err
	}
	if users := s.spec.Users; users != nil {
		users.Memory = append(users.Memory, dir)
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		return file, err
	}
	return file, setOwner(file, m)
}

func setOwner(path string, m dockerfile.Mount) error {
	return errors.Join(os.Chown(path, int(m.UID), int(m.GID)), unix.Chmod(path, m.Mode&0o1777))
}

// makeMountPoints makes the missing mount points in a layer that only this step sees. The runtime would make them in the step's own.
func (s *step) makeMountPoints(root string) error {
	for _, m := range s.spec.Config.Mounts {
		at, err := securejoin.SecureJoin(root, m.Destination)
		if err != nil || at == root {
			return fmt.Errorf("nothing can be mounted at %s", m.Destination)
		}
		if _, err := os.Lstat(at); err == nil {
			continue
		}
		if info, _ := os.Stat(m.Source); m.IsBind() && info != nil && !info.IsDir() {
			err = os.MkdirAll(filepath.Dir(at), 0o755)
			if err == nil {
				err = unix.Mknod(at, unix.S_IFREG|0o644, 0)
			}
		} else {
			err = os.MkdirAll(at, 0o755)
		}
		if err != nil {
			return fmt.Errorf("the mount point %s cannot be made: %w", m.Destination, cmp.Or(errors.Unwrap(err), err))
		}
	}
	return nil
}

// run starts the container, copies its output to the log, and waits for its end.
func (s *step) run(ctx context.Context) error {
	payload, err := s.spec.Encode()
	if err != nil {
		return err
	}
	group, err := manager.New(s.spec.Config.Cgroups)
	if err != nil {
		return err
	}
	defer group.Destroy()
	output, pipe, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()
	var copying sync.WaitGroup
	defer copying.Wait()
	defer pipe.Close()
	copying.Go(func() {
		log := s.newMask(os.Stdout)
		defer log.Close()
		_, _ = io.Copy(log, output) // the shim takes the log even on a full disk
	})
	to := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), pipe.Fd())
	const killedFirst = 1000
	task, err := shim.Start(ctx, &shim.Config{
		Dir: s.spec.Root, Title: s.Build.JobID(), WorkDir: "/", Launch: payload, Launcher: embedded.Path(), OwnMounts: true,
		Stdout: to, Stderr: to, OOMScoreAdj: new(killedFirst), KillDir: group.Path("freezer"),
	})
	if err != nil {
		return err
	}
	exit, err := task.Wait(ctx)
	if err != nil {
		return errors.Join(err, task.Kill(context.WithoutCancel(ctx)))
	}
	// A command may hide that one of its programs was killed, and its layer would be incomplete.
	if kills, _ := group.OOMKillCount(); kills > 0 {
		return fmt.Errorf("out of memory: the build has %d MB; give it more with deploy -build-memory or build -memory", s.Build.MemoryMB)
	}
	if exit.Code != 0 {
		return exitError(exit.Code)
	}
	return task.Remove()
}

// exitError is the exit code of a step that has failed.
type exitError int

// Error implements error.
func (e exitError) Error() string { return fmt.Sprint("exit code ", int(e)) }
