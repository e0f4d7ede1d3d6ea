package backup

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"
)

// ErrDamaged matches every error about an altered, truncated, swapped or missing object.
var ErrDamaged = errors.New("damaged")

// sealer compresses and encrypts data, so that it can be decrypted only under the same name. Each goroutine needs its own. It
// allocates its large buffers on first use.
type sealer struct {
	aead    cipher.AEAD
	idKey   Key
	encoder *zstd.Encoder
	decoder *zstd.Decoder
	packed  []byte
}

func newSealer(k Key) *sealer {
	secret := k.sum([]byte("encryption"))
	block, _ := aes.NewCipher(secret[:])           // cannot fail: the key size is valid
	aead, _ := cipher.NewGCMWithRandomNonce(block) // cannot fail: the cipher is AES
	return &sealer{aead: aead, idKey: Key{k.sum([]byte("block id"))}}
}

// seal compresses and encrypts data, and appends the result to dst.
func (s *sealer) seal(dst, name, data []byte) []byte {
	if s.encoder == nil {
		s.encoder, _ = zstd.NewWriter(nil, // cannot fail: the options are valid
			zstd.WithEncoderLevel(zstd.SpeedFastest), // leave CPU for the tasks; the default level saves only a few percent
			zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(blockBytes), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true))
	}
	s.packed = s.encoder.EncodeAll(data, s.packed[:0])
	return s.aead.Seal(dst, nil, s.packed, name)
}

// open decrypts and decompresses data that seal produced under the same name, and appends it to dst. It returns ErrDamaged if that fails.
func (s *sealer) open(dst, name, sealed []byte) ([]byte, error) {
	if s.decoder == nil {
		s.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxObjectBytes)) // cannot fail: the options are valid
	}
	packed, err := s.aead.Open(s.packed[:0], nil, sealed, name)
	if err != nil {
		return nil, ErrDamaged
	}
	s.packed = packed
	data, err := s.decoder.DecodeAll(packed, dst)
	if err != nil {
		return nil, ErrDamaged
	}
	return data, nil
}

// putJSON stores a value as a JSON object, and returns the object's size.
func (s *sealer) putJSON(ctx context.Context, store Store, name string, value any) (int64, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return 0, err
	}
	if len(text) > maxObjectBytes-blockBytes {
		return 0, tooLarge(name)
	}
	sealed := s.seal(nil, []byte(name), text)
	return int64(len(sealed)), store.Put(ctx, name, sealed)
}

func (s *sealer) getJSON(ctx context.Context, store Store, name string, value any) error {
	sealed, err := store.Get(ctx, name, 0, -1)
	if err != nil {
		return err
	}
	text, err := s.open(nil, []byte(name), sealed)
	if err != nil || json.Unmarshal(text, value) != nil {
		return fmt.Errorf("the object %s is %w", name, ErrDamaged)
	}
	return nil
}
