package export

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/steppe-project/steppe/internal/cnb"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// manifest has what an export needs of an image's manifest, or of an index of them.
type manifest struct {
	Config            struct{ Digest string }
	Layers, Manifests []struct{ Digest string }
}

// imageConfig has the parts of an image's configuration that a container uses.
type imageConfig struct {
	Architecture string
	Config       struct {
		User, WorkingDir, StopSignal string
		Env, Entrypoint, Cmd         []string
		ExposedPorts, Volumes        map[string]struct{}
	}
}

func (s *service) addImage(ctx context.Context) error {
	image := fmt.Sprint(s.resolve(s.Image()))
	if _, asked := s.contexts[image]; !asked {
		dir := "images/" + s.name
		dockerfile, err := s.saveImage(ctx, image, dir)
		s.contexts[image] = ""
		if dockerfile != "" {
			s.contexts[image], err = dir, s.writeText(dir+"/Dockerfile", dockerfile)
		}
		if err != nil {
			return err
		}
	}
	if dir := s.contexts[image]; dir != "" {
		s.out["build"] = "./" + dir
		s.addLauncher(s.imageEnv[image])
	} else if digest := cmp.Or(s.live, &apps.Release{}).Digests(s.Job.ID)[image]; digest != "" && !strings.Contains(image, "@") {
		s.out["image"] = image + "@" + digest // the tag may have moved on to code that does not fit the data
	} else {
		s.out["image"] = image
	}
	return nil
}

// addLauncher does what a node does for the commands in an image of buildpacks.
func (s *service) addLauncher(env []string) {
	s.serviceEnv[s.name] = env
	if words, _ := s.out["entrypoint"].([]any); len(words) > 0 {
		s.out["entrypoint"] = cnb.Launched(env, seq.Map(words, func(word any) string { return fmt.Sprint(word) }))
	}
}

// saveImage writes the files of an image that the cluster has built or loaded, and returns a Dockerfile that makes it again.
// For an image of a registry, it returns "".
func (p *project) saveImage(ctx context.Context, image, dir string) (dockerfile string, err error) {
	m, err := p.manifestOf(ctx, image, "")
	if model.CodeOf(err) == model.CodeNotFound && !strings.HasPrefix(image, "localhost/") {
		return "", nil
	}
	var config imageConfig
	if err == nil {
		err = p.readBlob(ctx, image, m.Config.Digest, func(r io.Reader) error { return json.NewDecoder(r).Decode(&config) })
	}
	if err == nil {
		p.Say("Saving the image of %s", path.Base(dir))
		err = p.flatten(ctx, image, m, dir+"/rootfs.tar")
	}
	if err != nil {
		return "", fmt.Errorf("its image: %w", err)
	}
	p.imageEnv[image] = config.Config.Env
	return p.dockerfileOf(&config), nil
}

// manifestOf takes from an index the first image that the cluster holds.
func (p *project) manifestOf(ctx context.Context, image, digest string) (*manifest, error) {
	m := new(manifest)
	err := p.readBlob(ctx, image, digest, func(r io.Reader) error { return json.NewDecoder(r).Decode(m) })
	for _, child := range m.Manifests {
		if m, err = p.manifestOf(ctx, image, child.Digest); model.CodeOf(err) != model.CodeNotFound {
			break
		}
	}
	return m, err
}

// readBlob reads to the end, because the servers know only then whether a blob is intact.
func (p *project) readBlob(ctx context.Context, image, digest string, read func(io.Reader) error) error {
	blob, err := p.client.Images().Blob(ctx, image, digest)
	if err != nil {
		return err
	}
	defer blob.Close()
	if err = read(blob); err == nil {
		_, err = io.Copy(io.Discard, blob)
	}
	return err
}

func (p *project) flatten(ctx context.Context, image string, m *manifest, name string) error {
	spool, err := p.root.Create("spool")
	if err != nil {
		return err
	}
	defer os.Remove(spool.Name())
	defer spool.Close()
	files := &rootfs{spool: spool}
	for _, layer := range m.Layers {
		if err := p.readBlob(ctx, image, layer.Digest, files.apply); err != nil {
			return err
		}
	}
	return p.writeFile(name, files.write)
}

func (p *project) dockerfileOf(image *imageConfig) string {
	lines := []string{"# The programs in rootfs.tar are for " + plainName(image.Architecture) + ".", "FROM scratch", "ADD rootfs.tar /"}
	add := func(instruction, argument string) {
		if strings.ContainsAny(argument, "\r\n") {
			p.leave("an image's %s of several lines", instruction)
		} else if argument != "" && argument != "null" {
			lines = append(lines, instruction+" "+argument)
		}
	}
	list := func(words []string) string {
		text, _ := json.Marshal(words) // strings always have a JSON form
		return string(text)
	}
	c := image.Config
	for _, pair := range c.Env {
		name, value, _ := strings.Cut(pair, "=")
		add("ENV", name+"="+quoted(value))
	}
	add("WORKDIR", c.WorkingDir)
	add("USER", c.User)
	add("EXPOSE", strings.Join(seq.SortedKeys(c.ExposedPorts), " "))
	for _, dir := range seq.SortedKeys(c.Volumes) {
		add("VOLUME", list([]string{dir}))
	}
	add("STOPSIGNAL", c.StopSignal)
	add("ENTRYPOINT", list(c.Entrypoint))
	add("CMD", list(c.Cmd))
	return strings.Join(lines, "\n") + "\n"
}
