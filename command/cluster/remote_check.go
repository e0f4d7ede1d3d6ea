package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
)

// prepare logs in to the machines, starts Steppe on each without installing it, and has it check the machine. judge sees the
// machines that have Steppe before anything is sent to the others, and then all.
func (s *setup) prepare(ctx context.Context, judge func() error) error {
	var errs []error
	for _, h := range s.hosts { // in turn, because each may ask for a password
		s.o.Say("%s: connecting", h.name)
		errs = append(errs, base.On(h.name, s.connect(ctx, h)))
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	lacking, err := s.findBinaries(ctx)
	if err != nil {
		return err
	}
	keeping := seq.Select(s.hosts, func(h *host) bool { return !slices.Contains(lacking, h) })
	if err := each(keeping, func(h *host) error { return s.start(ctx, h) }); err != nil {
		return err
	}
	if err := judge(); err != nil {
		return err
	}
	packed := map[string]ssh.Packed{}
	for _, h := range lacking {
		if packed[h.arch] == nil {
			f := s.files.Files[h.arch]
			if packed[h.arch], err = ssh.Pack(io.NewSectionReader(f.Binary, 0, f.Binary.Size())); err != nil {
				return err
			}
		}
	}
	if err := each(lacking, func(h *host) error { return s.stage(ctx, h, packed[h.arch]) }); err != nil {
		return err
	}
	if err := judge(); err != nil {
		return err
	}
	return s.compare()
}

// connect logs in, and finds out what a shell can.
func (s *setup) connect(ctx context.Context, h *host) (err error) {
	if h.shell, err = s.o.RootShell(ctx, h.name); err != nil {
		return err
	}
	system, err := h.shell.Run(ctx, "uname -sm")
	if err != nil {
		return err
	}
	h.arch = map[string]string{"Linux x86_64": "amd64", "Linux aarch64": "arm64"}[system]
	if h.arch == "" {
		return fmt.Errorf("it runs %s, and agents need Linux on amd64 or arm64", system)
	}
	if h.program, err = h.shell.Installed(ctx); err != nil || h.program == "" {
		return err
	}
	found, err := h.shell.Run(ctx, "grep -qs '^ *encrypt *=' /etc/steppe.d/*.hcl || sha256sum <"+hint.Quote(h.program))
	h.digest, _, _ = strings.Cut(found, " ")
	h.configured = found == ""
	return err
}

// findBinaries gets a binary for each architecture, and returns the machines that must be sent one.
func (s *setup) findBinaries(ctx context.Context) (lacking []*host, err error) {
	open := seq.Select(s.hosts, func(h *host) bool {
		return !h.configured && (s.from != "" || h.digest == "" || h.digest != s.program.SHA256)
	})
	architectures := slices.Compact(slices.Sorted(slices.Values(seq.Map(open, func(h *host) string { return h.arch }))))
	switch {
	case len(open) == 0:
	case s.from != "":
		err = s.files.Add(ctx, s.from, architectures)
	default:
		err = s.findOwn(ctx, architectures)
	}
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, h := range open {
		switch f := s.files.Files[h.arch]; {
		case f == nil && (h.program == "" || s.from != ""):
			errs = append(errs, base.On(h.name, s.noBinary(h.arch)))
		case f == nil || f.Digest == h.digest || h.program == packagedProgram && s.from == "":
		case h.program == packagedProgram:
			errs = append(errs, fmt.Errorf("%s: its package is another build than %s: upgrade or remove the package, or leave out -from", h.name, f.Name))
		default:
			lacking = append(lacking, h)
		}
	}
	return lacking, errors.Join(errs...)
}

// findOwn takes this program, and the one that the cluster runs, which comes first.
func (s *setup) findOwn(ctx context.Context, architectures []string) error {
	if runtime.GOOS == "linux" && slices.Contains(architectures, runtime.GOARCH) {
		f, err := s.files.Open("/proc/self/exe")
		if err != nil {
			return err
		}
		s.files.Put(f)
	}
	if own := s.files.Files[s.program.Arch]; !slices.Contains(architectures, s.program.Arch) || own != nil && own.Digest == s.program.SHA256 {
		return nil
	}
	s.o.Say("Downloading the binary that the cluster runs")
	body, err := s.cluster.Stream(ctx, programPath+"/"+s.program.SHA256, nil)
	if err != nil {
		return err
	}
	f, err := s.files.Read("the cluster's binary", body)
	if err != nil {
		return err
	}
	if f.Digest != s.program.SHA256 {
		return errors.New("the cluster's binary was damaged on its way")
	}
	s.files.Put(f)
	return nil
}

func (s *setup) noBinary(arch string) error {
	has := fmt.Sprintf("this program is for %s on %s", runtime.GOOS, runtime.GOARCH)
	if s.from != "" {
		has = "-from has it only for " + strings.Join(seq.SortedKeys(s.files.Files), " and ")
	}
	return fmt.Errorf("it needs Steppe for Linux on %s, and %s.\n"+
		"Give -from the folder or URL of a release, or a file such as steppe-VERSION-linux-%[1]s.tar.gz", arch, has)
}

// stage sends the binary to a temporary directory on the file system where it may later be installed, and starts it.
func (s *setup) stage(ctx context.Context, h *host, content ssh.Packed) error {
	dir, err := h.shell.TempDir(ctx, "/usr/local/bin")
	if err != nil {
		return err
	}
	h.program = dir + "/steppe"
	if err := s.o.SendFile(ctx, h.shell, h.program, content); err != nil {
		return err
	}
	return s.start(ctx, h)
}

func (s *setup) start(ctx context.Context, h *host) error {
	s.o.Say("%s: checking", h.name)
	version, err := h.shell.Run(ctx, hint.Quote(h.program)+" version")
	if errors.Is(err, ssh.ErrLost) {
		return err
	} else if err != nil {
		return fmt.Errorf("Steppe does not run there: %w", err)
	}
	version, _, _ = strings.Cut(version, "\n")
	switch h.link, err = h.shell.Link(ctx, h.program); {
	case errors.Is(err, ssh.ErrTooOld) && h.configured:
		return fmt.Errorf("it belongs to a cluster already, and %w (%s). Upgrade that cluster, or run there: sudo steppe reset", err, version)
	case errors.Is(err, ssh.ErrTooOld):
		return fmt.Errorf("%w (%s): install a newer one there, or name one with -from", err, version)
	case err != nil:
		return err
	}
	return h.check(ctx)
}

// refuseStrangers refuses the machines that belong to another cluster.
func (s *setup) refuseStrangers() error {
	return each(s.hosts, func(h *host) error {
		if h.Authority != "" && !sameCluster(h.Authority, s.authority) {
			return errors.New(otherCluster)
		}
		return nil
	})
}

// compare shows what was found, and checks that the machines go together.
func (s *setup) compare() error {
	for i, h := range s.hosts {
		if j := slices.IndexFunc(s.hosts[:i], func(other *host) bool { return other.Name == h.Name }); j >= 0 {
			return refuse("%s and %s are both named %s: if they are different machines, give each its own host name",
				s.hosts[j].name, h.name, base.Clean(h.Name))
		}
		service := "with systemd"
		if !h.Systemd {
			service = "without systemd, so its agent will not start at boot"
		}
		s.o.Say("%s: %s, Linux on %s, %s", h.name, base.Clean(h.Name), h.arch, service)
		if h.Version != s.version {
			s.o.Say("Warning: %s has version %s, and the cluster %s. steppe upgrade gives all the same.", h.name, base.Clean(h.Version), base.Clean(s.version))
		}
	}
	return nil
}
