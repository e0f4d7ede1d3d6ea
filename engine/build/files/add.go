//go:build linux

package files

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/drivers/storage/untar"
	"github.com/steppe-project/steppe/internal/compressed"
	"github.com/steppe-project/steppe/internal/dockerfile"
)

// eachMember reads a tar archive, whose compression shows in its first bytes. It leaves the file's offset alone.
func eachMember(ctx context.Context, f *os.File, do func(*tar.Header, io.Reader) error) error {
	plain, err := compressed.Open(bufio.NewReaderSize(io.NewSectionReader(f, 0, math.MaxInt64), 64<<10))
	if err != nil {
		return err
	}
	defer plain.Close()
	err = untar.Each(ctx, plain, do)
	if err == nil { // the checksum comes after the archive's padding
		_, err = io.Copy(io.Discard, io.LimitReader(plain, chunkBytes))
	}
	return err
}

func isArchive(ctx context.Context, f *os.File) bool {
	found := errors.New("it has a member")
	return errors.Is(eachMember(ctx, f, func(*tar.Header, io.Reader) error { return found }), found)
}

func (w *writer) unpack(ctx context.Context, dest, name string, f *os.File) error {
	err := eachMember(ctx, f, func(h *tar.Header, data io.Reader) error {
		if h.Typeflag == tar.TypeXGlobalHeader { // git archive notes the commit there
			return nil
		}
		e, err := untar.Entry(h)
		if err != nil {
			return err
		}
		if value, ok := h.PAXRecords[untar.XattrPrefix+capabilities]; ok {
			e.Xattrs = []tree.Xattr{{Name: capabilities, Value: []byte(value)}}
		}
		return w.putBelow(ctx, dest, e, data)
	})
	if err != nil {
		return fmt.Errorf("unpacking %s: %w", name, err)
	}
	return nil
}

// Download fetches the URL of an ADD into an empty directory, and returns that as the source for Hash and Copy.
// The URL is a user's, so the client must reach no more than the build's RUN steps do.
func Download(ctx context.Context, client *http.Client, c *dockerfile.Copy, dir string) (Source, error) {
	s := Source{Dir: dir, Context: true}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.URL, nil)
	if err != nil {
		return s, err
	}
	_, name := path.Split(path.Join("/", request.URL.Path))
	if name == "" && strings.HasSuffix(c.Dest, "/") && !c.Unpack {
		return s, errors.New("the URL has no file name: add one to the destination")
	}
	request.Header.Set("Accept-Encoding", "identity") // otherwise the client may decompress a .gz file
	response, err := client.Do(request)
	if err != nil {
		return s, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return s, fmt.Errorf("%s%s answers %s", request.URL.Host, request.URL.Path, response.Status)
	}
	f, err := os.OpenFile(filepath.Join(dir, cmp.Or(name, "download")), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return s, err
	}
	h := sha256.New()
	if err := errors.Join(fill(ctx, io.MultiWriter(f, h), response.Body, &tree.Room{Dir: dir}), f.Close()); err != nil {
		return s, err
	}
	if sum := hex.EncodeToString(h.Sum(nil)); c.Checksum != "" && sum != c.Checksum {
		return s, fmt.Errorf("the download has the checksum sha256:%s, which is not that of --checksum", sum)
	}
	modified, _ := http.ParseTime(response.Header.Get("Last-Modified")) // the zero time changes nothing
	return s, os.Chtimes(f.Name(), modified, modified)
}
