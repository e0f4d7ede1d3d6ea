package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"github.com/steppe-project/steppe/internal/lazy"
)

var (
	repository = lazy.Regexp(`^(git@|git://|ssh://|https?://.*\.git([#?].*)?$)`)
	checksum   = lazy.Regexp(`^sha256:[0-9a-f]{64}$`)
	modeClause = lazy.Regexp(`^([ugoa]*)([-+=])([rwxXst]*)$`)
)

func (s *scope) step(step Step) {
	step.Line, step.Text = s.line, s.text
	s.stage.Steps = append(s.stage.Steps, step)
}

// isProxy reports whether a build argument reaches RUN without an ARG.
func isProxy(name string) bool {
	return slices.Contains([]string{"http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy"}, strings.ToLower(name))
}

func (s *scope) run(c *instructions.RunCommand) error {
	network := instructions.GetNetwork(c)
	if network == instructions.NetworkHost || instructions.GetSecurity(c) == instructions.SecurityInsecure || len(instructions.GetDevices(c)) > 0 {
		return errors.New("a build is confined: remove --network=host, --security=insecure and --device")
	}
	if len(c.CmdLine) == 0 {
		return errors.New("RUN needs a command")
	}
	r := &Run{Env: slices.Clone(s.image.Config.Env), Dir: s.absolute("."), User: s.image.Config.User, NoNetwork: network == instructions.NetworkNone}
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		if i := s.envIndex(name); i < 0 {
			r.Env = append(r.Env, name+"="+s.values[name])
		} else if s.hiding[name] {
			r.Env[i] = name + "=" + s.values[name]
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.options.Args)) {
		if _, declared := s.Get(name); isProxy(name) && !declared {
			r.Proxy = append(r.Proxy, name+"="+s.options.Args[name])
		}
	}
	if len(c.Files) > 0 {
		c.CmdLine = []string{r.heredocs(c.CmdLine[0], c.Files)}
	}
	r.Args = s.commandLine(c.ShellDependantCmdLine)
	for _, m := range instructions.GetMounts(c) {
		if err := s.mount(r, m); err != nil {
			return err
		}
	}
	s.step(Step{Run: r})
	return s.spend(len(strings.Join(r.Env, "")))
}

// heredocs returns the text for the shell. A heredoc that stands alone is the script, and any others are left to the shell.
func (r *Run) heredocs(line string, files []instructions.ShellInlineFile) string {
	if parser.MustParseHeredoc(line) == nil {
		for _, f := range files {
			line += "\n" + f.Data + f.Name
		}
		return line
	}
	script := files[0].Data
	if files[0].Chomp {
		script = parser.ChompHeredocContent(script)
	}
	if !strings.HasPrefix(script, "#!") {
		return script
	}
	const target = "/dev/pipes/script" // nothing below /dev becomes part of a layer
	r.Mounts = append(r.Mounts, Mount{Type: MountScript, Target: target, From: NoStage, Data: script, Mode: 0o755, ReadOnly: true})
	return target
}

func (s *scope) mount(r *Run, m *instructions.Mount) (err error) {
	out := Mount{Type: string(m.Type), Target: m.Target, From: NoStage, ReadOnly: m.ReadOnly, Required: m.Required, Size: m.SizeLimit}
	out.UID, out.GID = uint32(*cmp.Or(m.UID, new(uint64))), uint32(*cmp.Or(m.GID, new(uint64)))
	switch m.Type {
	case instructions.MountTypeSSH:
		const advice = "a build has no SSH agent: pass a key with -secret and --mount=type=secret"
		if m.Required {
			return errors.New(advice)
		}
		s.warn(advice)
		return nil
	case instructions.MountTypeBind:
		out.Source = path.Join("/", m.Source)
		out.From, err = s.from(m.From)
	case instructions.MountTypeCache:
		if m.From != "" || m.Source != "" {
			return errors.New("a cache begins empty: remove its from and source")
		}
		out.ID = cmp.Or(m.CacheID, s.absolute(m.Target))
		out.Mode = uint32(*cmp.Or(m.Mode, new(uint64(0o755))))
	case instructions.MountTypeSecret:
		out.ID = cmp.Or(m.CacheID, m.Source, path.Base(m.Target))
		out.Mode = uint32(*cmp.Or(m.Mode, new(uint64(0o400))))
		if m.Env != nil {
			out.Env = cmp.Or(*m.Env, out.ID)
		} else if m.Target == "" {
			out.Target = "/run/secrets/" + path.Base(out.ID)
		}
	}
	if out.Target != "" {
		out.Target = s.absolute(out.Target)
	}
	if out.Target == "/" || out.Target == "" && out.Env == "" {
		return errors.New("the mount needs a target other than /")
	}
	r.Mounts = append(r.Mounts, out)
	return err
}

func isURL(source string) bool {
	return strings.HasPrefix(source, "http://") || strings.HasPrefix(source, "https://")
}

// copy treats --link as a plain COPY, which gives the same files.
func (s *scope) copy(c *instructions.CopyCommand) error {
	if slices.ContainsFunc(c.SourcePaths, isURL) {
		return errors.New("COPY downloads nothing: use ADD")
	}
	from, err := s.from(c.From)
	if err != nil {
		return err
	}
	return s.copyStep(Copy{From: from, Chown: c.Chown, Chmod: c.Chmod, Exclude: c.ExcludePatterns, Parents: c.Parents}, c.SourcesAndDest)
}

// addFiles makes one step for each URL of an ADD, and one for all its other sources.
func (s *scope) addFiles(c *instructions.AddCommand) error {
	if slices.ContainsFunc(c.SourcePaths, repository().MatchString) {
		return errors.New("ADD of a git repository is not supported: use RUN git clone")
	}
	if c.Checksum != "" && (len(c.SourcePaths) != 1 || !isURL(c.SourcePaths[0]) || !checksum().MatchString(c.Checksum)) {
		return errors.New("--checksum takes sha256: and 64 hexadecimal digits, and needs one URL as the source")
	}
	local := Copy{From: NoStage, Chown: c.Chown, Chmod: c.Chmod, Exclude: c.ExcludePatterns, Unpack: *cmp.Or(c.Unpack, new(true))}
	for _, source := range c.SourcePaths {
		if !isURL(source) {
			continue
		}
		remote := local
		remote.URL, remote.Checksum = source, strings.TrimPrefix(c.Checksum, "sha256:")
		remote.Unpack = *cmp.Or(c.Unpack, new(false))
		if err := s.copyStep(remote, instructions.SourcesAndDest{DestPath: c.DestPath}); err != nil {
			return err
		}
	}
	c.SourcePaths = slices.DeleteFunc(c.SourcePaths, isURL)
	if len(c.SourcePaths)+len(c.SourceContents) == 0 {
		return nil
	}
	return s.copyStep(local, c.SourcesAndDest)
}

func (s *scope) copyStep(c Copy, paths instructions.SourcesAndDest) error {
	if err := paths.ExpandRaw(s.expandHeredoc); err != nil {
		return err
	}
	c.Sources = paths.SourcePaths
	for _, f := range paths.SourceContents {
		c.Inline = append(c.Inline, File{Name: f.Path, Data: f.Data})
	}
	c.Dest = s.absolute(paths.DestPath)
	if _, last := path.Split(paths.DestPath); c.Dest != "/" && (last == "" || last == "." || last == ".." || c.Parents) {
		c.Dest += "/"
	}
	s.step(Step{Copy: &c})
	_, err := c.Mode(0, false)
	return err
}

// Mode applies Chmod to a file's permission bits.
func (c *Copy) Mode(mode uint32, isDir bool) (uint32, error) {
	if c.Chmod == "" {
		return mode, nil
	}
	if octal, err := strconv.ParseUint(c.Chmod, 8, 12); err == nil {
		return uint32(octal), nil
	}
	for clause := range strings.SplitSeq(c.Chmod, ",") {
		m := modeClause().FindStringSubmatch(clause)
		if m == nil {
			return 0, fmt.Errorf("--chmod=%s is no mode: write it like 755 or u=rwX,go=rX", c.Chmod)
		}
		if isDir || mode&0o111 != 0 {
			m[3] = strings.ToLower(m[3])
		}
		who := modeBits(cmp.Or(m[1], "a"))
		bits := who & modeBits(m[3])
		switch m[2] {
		case "+":
			mode |= bits
		case "-":
			mode &^= bits
		default:
			mode = mode&^who | bits
		}
	}
	return mode, nil
}

func modeBits(letters string) (bits uint32) {
	table := [...]uint32{'u': 0o4700, 'g': 0o2070, 'o': 0o1007, 'a': 0o7777, 'r': 0o444, 'w': 0o222, 'x': 0o111, 's': 0o6000, 't': 0o1000}
	for _, letter := range letters {
		bits |= table[letter]
	}
	return bits
}
