package artifact

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"strings"

	"github.com/steppe-project/steppe/internal/textfile"
)

// maxSums bounds a file of checksums.
const maxSums = 4 << 20

var hashes = map[string]func() hash.Hash{"md5": md5.New, "sha1": sha1.New, "sha256": sha256.New, "sha512": sha512.New}

// checksum hashes the data written to it, and compares the hash with want unless want is empty.
type checksum struct {
	hash.Hash
	kind, want string
}

func (c checksum) verify() error {
	if got := hex.EncodeToString(c.Sum(nil)); c.want != "" && got != c.want {
		return fmt.Errorf("wrong checksum: the job expects %s:%s, and the file has %s:%s", c.kind, c.want, c.kind, got)
	}
	return nil
}

// checksum parses the checksum option: KIND:HEX, HEX alone, or file:URL.
func (s *source) checksum() (checksum, error) {
	text, given := s.options["checksum"]
	if !given {
		return checksum{Hash: sha256.New()}, nil
	}
	if address, ok := strings.CutPrefix(text, "file:"); ok {
		var err error
		if text, err = s.listedSum(address); err != nil {
			return checksum{}, fmt.Errorf("the file of checksums: %w", err)
		}
	}
	for kind, newHash := range hashes {
		c := checksum{newHash(), kind, strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), kind+":")}
		if sum, err := hex.DecodeString(c.want); err == nil && len(sum) == c.Size() {
			return c, nil
		}
	}
	return checksum{}, fmt.Errorf("%q is not a checksum: write sha256: and 64 hex digits; sha512, sha1 and md5 work, too", text)
}

// listedSum downloads a file of checksums and returns the one for the artifact. The file has the output format of
// sha256sum or a similar tool, plain or with --tag.
func (s *source) listedSum(address string) (string, error) {
	u, err := s.url.Parse(address)
	if err != nil {
		return "", errors.New("it is not a valid URL")
	}
	in, err := s.open(u)
	if err != nil {
		return "", err
	}
	defer in.Close()
	name := path.Base(s.url.Path)
	data, err := io.ReadAll(io.LimitReader(in, maxSums))
	if err != nil {
		return "", err
	}
	text, unreadable := textfile.Decode(path.Base(u.Path), data) // a fault in the line of another file does not matter
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); {
		case len(f) == 1 && f[0][0] != '#', len(f) == 2 && path.Base(strings.TrimPrefix(f[1], "*")) == name:
			return f[0], nil
		case len(f) == 4 && f[1] == "("+name+")":
			return f[3], nil
		}
	}
	return "", errors.Join(unreadable, fmt.Errorf("it has no line for %s", name))
}
