package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

const (
	buildRounds = 3
	// project installs 1,000 files as its dependencies, and then copies and reads its source.
	project = `
SHELL ["/busybox", "sh", "-c"]
WORKDIR /app
COPY lock .
RUN mkdir modules && cp -r /usr/lib/[12]? modules
COPY . .
RUN cat src/*/* | sha256sum >sum
CMD ["/busybox", "cat", "sum"]
`
)

// builds compares builds with buildah's.
func (m *measurer) builds(ctx context.Context) error {
	if err := m.prepareContainers(ctx); err != nil {
		return err
	}
	base, dir, files := m.images.base, filepath.Join(m.agent.dir, "project"), randomFiles()
	var err error
	if files["busybox"], err = os.ReadFile("/usr/bin/busybox"); err != nil {
		return err
	}
	err = errors.Join(push(base, files, v1.Config{}), writeFiles(dir, "FROM "+base+project, 200, 5<<10), os.WriteFile(filepath.Join(dir, "lock"), nil, 0o600))
	if err != nil {
		return err
	}
	ours := []string{m.agent.bin, "build", "-address", m.agent.http}
	tools := map[string][]string{"Steppe": ours}
	if _, err := exec.LookPath("buildah"); err == nil {
		// Isolation by chroot is buildah's fastest, and needs neither a runtime nor a network.
		tools["buildah"] = []string{
			"buildah", "--root", filepath.Join(m.agent.dir, "buildah"), "--runroot", filepath.Join(m.agent.dir, "buildah-run"), "--storage-driver=overlay",
			"--storage-opt=overlay.skip_mount_home=true", "bud", "--layers", "--isolation=chroot", "--format=docker", "--tls-verify=false",
			"--ulimit=nofile=1024:1024", "--ulimit=nproc=1024:1024",
		}
	}
	if err := timeBuilds(ctx, tools, dir); err != nil {
		return err
	}
	if err := m.unchangedDeploy(ctx, dir); err != nil {
		return err
	}
	return run1(ctx, m.agent.bin, "image", "prune", "-address", m.agent.http) // otherwise the agent would take long to delete the files at its end
}

// unchangedDeploy releases the project as a web server, and times the deploys that follow.
func (m *measurer) unchangedDeploy(ctx context.Context, dir string) error {
	file := dir + ".Dockerfile"
	err := os.WriteFile(file, []byte("FROM project\nSTOPSIGNAL SIGKILL\nCMD httpd -f -p $PORT\n"), 0o600)
	var took []time.Duration
	for range 1 + buildRounds {
		began := time.Now()
		err = errors.Join(err, run1(ctx, m.agent.bin, "deploy", "-address", m.agent.http, "-f", file, dir))
		took = append(took, time.Since(began))
	}
	if err != nil {
		return err
	}
	row("unchanged deploy", median(took[1:]), "ms")
	return run1(ctx, m.agent.bin, "stop", "-address", m.agent.http, "-purge", "project")
}

// timeBuilds gives the tools turns. Only the first build pulls the base.
func timeBuilds(ctx context.Context, tools map[string][]string, dir string) error {
	for _, kind := range []struct {
		name, option, changed string
		rounds                int
	}{
		{"first build", "--no-cache=false", "", 1}, {"cold build", "--no-cache", "", buildRounds},
		{"changed source file", "--no-cache=false", "src/0/0", buildRounds},
	} {
		took := map[string][]time.Duration{}
		for round := range kind.rounds {
			if kind.changed != "" {
				if err := os.WriteFile(filepath.Join(dir, kind.changed), fmt.Append(nil, round), 0o600); err != nil {
					return err
				}
			}
			for tool, command := range tools {
				began := time.Now()
				if err := run1(ctx, command[0], append(command[1:], kind.option, "-t", "project", dir)...); err != nil {
					return err
				}
				took[tool] = append(took[tool], time.Since(began))
			}
		}
		for tool, times := range took {
			row(kind.name+", "+tool, median(times), "ms")
		}
	}
	return nil
}

// writeFiles writes a Dockerfile, and random files below src.
func writeFiles(dir, dockerfile string, count int, size int64) error {
	random := rand.NewChaCha8([32]byte{})
	for i := range count {
		path := filepath.Join(dir, "src", fmt.Sprint(i/100), fmt.Sprint(i))
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		f, err := os.Create(path)
		if err != nil {
			return err
		}
		_, err = io.CopyN(f, random, size)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(dockerfile), 0o600)
}
