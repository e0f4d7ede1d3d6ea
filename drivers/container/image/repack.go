package image

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// Packer writes a directory as a tar archive, with its devices and extended attributes.
type Packer func(dir string, w io.Writer) error

// Unheld returns the image that an operator loaded under a name, if its original blobs were not kept, as with older nodes.
// Otherwise it returns nil.
func (h *Holder) Unheld(name string) *Image {
	files := &Store{o: Options{Dir: h.dir}} // used only to compute paths; the real Store is open in the driver's process
	records, _ := filepath.Glob(files.recordPath("*"))
	var found *record
	var named time.Time
	for _, file := range records {
		r := &record{use: &use{}}
		data, err := os.ReadFile(file)
		if err == nil && json.Unmarshal(data, r) == nil && r.Names[name].After(named) {
			found, named = r, r.Names[name]
		}
	}
	if found == nil || !found.Loaded || found.Access != public || h.Holds(found.Digest) {
		return nil
	}
	if _, err := os.Stat(cachedMark(h.dir, found.Digest)); err == nil {
		return nil
	}
	return files.image(found)
}

// Repack packs an image's unpacked files into new blobs, and stores them. The resulting image has the same files and settings,
// but a different digest.
func (h *Holder) Repack(img *Image, pack Packer) (*Staged, error) {
	s, err := h.Stage(img.Digest, nil)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	c := img.Config
	var config ConfigFile
	config.ConfigFile = v1.ConfigFile{OS: "linux", Architecture: runnable()[0].arch, Created: v1.Time{Time: img.Created}, RootFS: v1.RootFS{Type: "layers"}}
	config.Config = RunConfig{Healthcheck: c.Health, Config: v1.Config{
		Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env, User: c.User, WorkingDir: c.WorkingDir, StopSignal: c.StopSignal,
		Volumes: setOf(c.Volumes), ExposedPorts: setOf(c.ExposedPorts), Labels: c.Labels,
	}}
	manifest := v1.Manifest{SchemaVersion: 2, MediaType: types.OCIManifestSchema1}
	for i := len(img.Layers) - 1; i >= 0; i-- {
		layer, err := s.create(types.OCIUncompressedLayer, func(w io.Writer) error { return PackLayer(img.Layers[i], pack, w) })
		if err != nil {
			return nil, err
		}
		manifest.Layers = append(manifest.Layers, layer)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, layer.Digest)
	}
	manifest.Config, err = s.create(types.OCIConfigJSON, func(w io.Writer) error { return json.NewEncoder(w).Encode(&config) })
	if err != nil {
		return nil, err
	}
	root, err := s.create(manifest.MediaType, func(w io.Writer) error { return json.NewEncoder(w).Encode(&manifest) })
	if err != nil {
		return nil, err
	}
	s.Digest = root.Digest.String()
	return s, s.Hold()
}

func setOf(list []string) map[string]struct{} {
	set := map[string]struct{}{}
	for _, item := range list {
		set[item] = struct{}{}
	}
	return set
}

// create stages a blob whose digest is not known beforehand.
func (s *Staged) create(kind types.MediaType, write func(io.Writer) error) (v1.Descriptor, error) {
	f, err := os.CreateTemp(s.dir, "")
	if err != nil {
		return v1.Descriptor{}, err
	}
	sum := sha256.New()
	err = write(io.MultiWriter(s.holder.budget, f, sum))
	size, seekErr := f.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, seekErr, f.Close()); err != nil {
		return v1.Descriptor{}, err
	}
	d := v1.Descriptor{MediaType: kind, Size: size, Digest: v1.Hash{Algorithm: "sha256", Hex: hexOf(sum)}}
	s.Blobs[d.Digest.String()] = size
	return d, os.Rename(f.Name(), s.path(d.Digest.String()))
}

// PackLayer packs a layer as a tar archive, converting overlayfs whiteouts back to the whiteout files of the image format.
func PackLayer(dir string, pack Packer, w io.Writer) error {
	r, packed := io.Pipe()
	defer r.Close()
	go func() { packed.CloseWithError(pack(dir, packed)) }()
	in, out := tar.NewReader(r), tar.NewWriter(w)
	buffer := make([]byte, packedBuffer)
	whiteouts := map[string]bool{} // overlayfs makes them as hard links to one another
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err != nil {
			return err
		}
		if h.Typeflag == tar.TypeChar && h.Devmajor == 0 && h.Devminor == 0 || h.Typeflag == tar.TypeLink && whiteouts[h.Linkname] {
			whiteouts[h.Name] = true
			h = &tar.Header{Name: path.Join(path.Dir(h.Name), ".wh."+path.Base(h.Name))}
		}
		if err := out.WriteHeader(portable(h)); err != nil {
			return err
		}
		if h.PAXRecords["SCHILY.xattr.trusted.overlay.opaque"] == "y" || h.PAXRecords["SCHILY.xattr.user.overlay.opaque"] == "y" {
			err = out.WriteHeader(&tar.Header{Name: path.Join(h.Name, ".wh..wh..opq")})
		} else {
			_, err = io.CopyBuffer(out, in, buffer)
		}
		if err != nil {
			return err
		}
	}
}

// portable returns a header without the attributes that mean something only on this machine, and with its time in whole seconds.
func portable(h *tar.Header) *tar.Header {
	out := &tar.Header{
		Typeflag: h.Typeflag, Name: h.Name, Linkname: h.Linkname, Size: h.Size, Mode: h.Mode, Uid: h.Uid, Gid: h.Gid,
		ModTime: h.ModTime.Truncate(time.Second), Devmajor: h.Devmajor, Devminor: h.Devminor, PAXRecords: maps.Clone(h.PAXRecords),
	}
	maps.DeleteFunc(out.PAXRecords, func(key, _ string) bool {
		return !strings.HasPrefix(key, "SCHILY.xattr.") || strings.Contains(key, ".overlay.") || strings.HasSuffix(key, ".security.selinux")
	})
	return out
}
