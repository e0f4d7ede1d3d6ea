package volume

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Export is "volume export".
var Export = &base.Command{
	Name: "volume export", Synopsis: "Write the files of a host volume as a tar archive", Args: "VOLUME [FILE]", MinArgs: 1, MaxArgs: 2,
	Long: `The archive has the files as of one instant. Tasks that write to the volume are paused for a moment, ` +
		`and its node needs room for a second copy meanwhile.
Without FILE, or with -, it goes to standard output. A FILE whose name ends in .gz, .tgz or .zst is compressed. It appears only once it is complete.`,
	Example: "steppe volume export uploads uploads.tar.gz\nsteppe volume export uploads | tar -t",
	New:     func() base.Runner { return &export{} },
}

type export struct{ node string }

func (e *export) Flags(fs *flag.FlagSet) {
	fs.StringVar(&e.node, "node", "", "The volume's `node`, if several have one of that name.")
}

func (e *export) Run(ctx context.Context, o *base.IO, args []string) error {
	file := append(args, "-")[1]
	if file == "-" && base.Terminal(o.Out) != nil {
		return model.Errorf(model.CodeInvalid, "an archive is not for a terminal: name a FILE, or pipe it to another command")
	}
	v, err := findForArchive(ctx, o, args[0], e.node, false)
	if err != nil {
		return err
	}
	write := func(w io.Writer) error { return download(ctx, o, v, w) }
	if file == "-" {
		err = write(o.Out)
	} else {
		err = writeArchiveFile(file, write)
	}
	if err == nil && file != "-" {
		o.Say("Wrote volume %s to %s", base.Clean(v.Name), file)
	}
	return err
}

// WriteArchive writes the files of the host volume of a name as a tar archive.
func WriteArchive(ctx context.Context, o *base.IO, name string, w io.Writer) error {
	v, err := findForArchive(ctx, o, name, "", true)
	if err != nil {
		return err
	}
	return download(ctx, o, v, w)
}

func download(ctx context.Context, o *base.IO, v *model.HostVolume, w io.Writer) error {
	archive, err := o.Client.Volumes().Export(ctx, v.Namespace, v.ID)
	if err != nil {
		return err
	}
	defer archive.Close()
	if err := copyArchive(w, archive); err != nil {
		return model.Errorf(model.CodeConflict, "the export broke off, and the archive is incomplete: %w", err)
	}
	if summary := archive.Summary(); summary != nil {
		sayWarnings(o, summary.Warnings)
	}
	return nil
}

func sayWarnings(o *base.IO, warnings []string) {
	for _, warning := range warnings {
		o.Say("Warning: %s", base.Clean(warning))
	}
}

// findForArchive resolves a host volume, on the given node unless that is "".
func findForArchive(ctx context.Context, o *base.IO, name, node string, exact bool) (*model.HostVolume, error) {
	if node != "" {
		n, err := o.Node(ctx, node)
		if err != nil {
			return nil, err
		}
		all, _, err := o.Client.Volumes().List(ctx, nil)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all, func(v *model.HostVolume) bool { return v.NodeID == n.ID && (v.Name == name || v.ID == name) })
		if i < 0 {
			return nil, noVolumeError{model.Errorf(model.CodeNotFound, "node %s has no volume %q: see steppe volume list", base.Clean(n.Name), name)}
		}
		return all[i], nil
	}
	found, err := find(ctx, o, "", name, exact)
	if found.count() > 1 && len(found.host) == 1 {
		return found.host[0], nil
	}
	switch {
	case model.CodeOf(err) == model.CodeNotFound:
		return nil, noVolumeError{err}
	case err != nil:
		return nil, err
	case len(found.host) == 0:
		return nil, model.Errorf(model.CodeInvalid, "%s is a CSI or NFS volume, and archives are for host volumes: run tar in a task that mounts it", name)
	}
	return found.host[0], nil
}

// noVolumeError is the error for a missing volume, which callers must distinguish from a missing node.
type noVolumeError struct{ error }

func (e noVolumeError) Unwrap() error { return e.error }

// writeArchiveFile writes an archive to a path. A regular file is replaced only once the archive is complete. A device or a
// pipe is written to directly.
func writeArchiveFile(name string, write func(io.Writer) error) error {
	if info, err := os.Lstat(name); err == nil && !info.Mode().IsRegular() {
		target, err := filepath.EvalSymlinks(name)
		if info, _ := os.Stat(name); err == nil && info != nil && info.Mode().IsRegular() && !strings.HasPrefix(name, "/dev/") {
			return replaceFile(target, name, write)
		}
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return err
		}
		return errors.Join(compress(f, name, write), f.Close())
	}
	return replaceFile(name, name, write)
}

func replaceFile(path, name string, write func(io.Writer) error) error {
	draft, err := os.CreateTemp(filepath.Dir(path), ".steppe-export-*")
	if err != nil {
		return err
	}
	defer os.Remove(draft.Name()) // a no-op after the rename
	err = compress(draft, name, write)
	if err == nil {
		err = draft.Sync()
	}
	if err := errors.Join(err, draft.Close()); err != nil {
		return err
	}
	return os.Rename(draft.Name(), path)
}

// compress calls write with a writer that compresses into w. The file name's extension selects the compression.
func compress(w io.Writer, name string, write func(io.Writer) error) (err error) {
	var z io.WriteCloser
	switch strings.ToLower(filepath.Ext(name)) {
	case ".gz", ".tgz":
		z = gzip.NewWriter(w)
	case ".zst", ".tzst":
		z, err = zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
	case ".xz", ".txz", ".bz2", ".tbz2", ".zip":
		err = model.Errorf(model.CodeInvalid, "%s names a format that this command does not write: use .tar, .tar.gz or .tar.zst", name)
	default:
		return write(w)
	}
	if err != nil {
		return err
	}
	if err := write(z); err != nil {
		return err
	}
	return z.Close()
}

const tarBlockBytes = 512

// copyArchive copies a tar archive, and fails if it is truncated. Most programs do not notice truncation between two entries,
// so in that case it appends an entry without its data, to make them fail.
func copyArchive(to io.Writer, from io.Reader) (err error) {
	w := bufio.NewWriterSize(to, 64<<10)
	defer func() {
		flushed := w.Flush()
		err = cmp.Or(err, flushed)
	}()
	var header bytes.Buffer // what Next has read: the padding of the last entry, and the header of the next
	tee := &struct{ io.Writer }{}
	archive := tar.NewReader(io.TeeReader(from, tee))
	for padding := 0; ; {
		tee.Writer = &header
		h, err := archive.Next()
		if errors.Is(err, io.EOF) && bytes.Equal(header.Bytes(), make([]byte, padding+2*tarBlockBytes)) {
			// Hold back the end-of-archive marker until the transfer has finished, which also delivers the summary.
			if _, err = io.Copy(&header, io.LimitReader(from, 1<<20)); err == nil {
				_, err = header.WriteTo(w)
				return err
			}
		}
		if err != nil {
			_, _ = w.Write(make([]byte, padding)) // error ignored, so that the original error is the one reported
			_ = tar.NewWriter(w).WriteHeader(&tar.Header{Name: "THIS-ARCHIVE-IS-INCOMPLETE", Mode: 0o600, Size: tarBlockBytes})
			if errors.Is(err, io.EOF) {
				return io.ErrUnexpectedEOF
			}
			return err
		}
		if _, err := header.WriteTo(w); err != nil {
			return err
		}
		tee.Writer = w
		if _, err := io.Copy(io.Discard, archive); err != nil {
			return err
		}
		padding = int(-h.Size & (tarBlockBytes - 1))
	}
}
