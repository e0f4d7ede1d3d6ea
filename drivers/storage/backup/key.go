package backup

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/textfile"
)

const (
	keyBytes      = 32
	checksumBytes = 3
	keyPrefix     = "STEPPE"
)

// Key is the encryption key of a site or of one repository. Keys can be compared with ==.
type Key struct{ secret [keyBytes]byte }

// NewKey returns a random key.
func NewKey() Key {
	var k Key
	_, _ = rand.Read(k.secret[:]) // it never fails
	return k
}

// KeyFrom is the inverse of Bytes.
func KeyFrom(b []byte) (Key, error) {
	if len(b) != keyBytes {
		return Key{}, fmt.Errorf("a backup key has %d bytes, not %d", keyBytes, len(b))
	}
	return Key{[keyBytes]byte(b)}, nil
}

// Bytes returns the secret.
func (k Key) Bytes() []byte { return k.secret[:] }

// String returns the secret as text, for users to save or write down.
func (k Key) String() string {
	sum := sha256.Sum256(k.secret[:])
	letters := base32.StdEncoding.EncodeToString(slices.Concat(k.secret[:], sum[:checksumBytes]))
	groups := []string{keyPrefix}
	for group := range slices.Chunk([]byte(letters), 8) {
		groups = append(groups, string(group))
	}
	return strings.Join(groups, "-")
}

// ParseKey is the inverse of String. It accepts the text as editors save it and as people copy it from paper.
func ParseKey(text string) (Key, error) {
	decoded, err := textfile.Decode("the backup key", []byte(text))
	if err != nil {
		return Key{}, err
	}
	letters := strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.White_Space, unicode.Dash, unicode.Cf, unicode.Quotation_Mark) {
			return -1
		}
		if i := strings.IndexRune("018", r); i >= 0 { // digits that base32 lacks because they look like letters
			return rune("OIB"[i])
		}
		return unicode.ToUpper(r)
	}, string(decoded))
	letters, ok := strings.CutPrefix(letters, keyPrefix)
	if !ok {
		return Key{}, errors.New("this is not a backup key: one begins with " + keyPrefix + "-, and `steppe backup init` has printed it")
	}
	want := base32.StdEncoding.EncodedLen(keyBytes + checksumBytes)
	if len(letters) != want {
		return Key{}, fmt.Errorf("the backup key has %d characters after %s, and needs %d; copy all of it and nothing else", len(letters), keyPrefix, want)
	}
	raw, err := base32.StdEncoding.DecodeString(letters)
	if err == nil && len(raw) == keyBytes+checksumBytes {
		sum := sha256.Sum256(raw[:keyBytes])
		if hmac.Equal(sum[:checksumBytes], raw[keyBytes:]) {
			return KeyFrom(raw[:keyBytes])
		}
	}
	return Key{}, errors.New("the backup key has a typing mistake: its checksum does not match")
}

// For derives the key of a repository from k. The result reveals nothing about k or the keys of other repositories.
func (k Key) For(repository string) Key { return Key{k.sum([]byte("repository " + repository))} }

func (k Key) sum(data []byte) [sha256.Size]byte {
	mac := hmac.New(sha256.New, k.secret[:])
	mac.Write(data)
	return [sha256.Size]byte(mac.Sum(nil))
}
