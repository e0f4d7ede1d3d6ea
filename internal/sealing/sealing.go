// Package sealing encrypts the secrets of files for a cluster, with age. A value opens only for the object that it was sealed for,
// so that nobody gets at one by copying it into a file of their own.
//
// Example:
//
//	text, err := sealing.Seal(key.Public(), object, "hunter2")
//	value, err := sealing.Open([]*sealing.Key{key}, object, text)
package sealing

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"io"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"golang.org/x/crypto/ssh"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// SeedBytes is the size of the seed of a Key.
const SeedBytes = ed25519.SeedSize

// Key opens sealed values. It is of age's kind for SSH, which is the one that can be made from a seed.
type Key struct {
	identity age.Identity
	public   string
	seed     []byte
}

// NewKey returns the key that a seed determines.
func NewKey(seed []byte) (*Key, error) {
	private := ed25519.NewKeyFromSeed(seed)
	identity, err := agessh.NewEd25519Identity(private)
	if err != nil {
		return nil, err
	}
	public, err := ssh.NewPublicKey(private.Public())
	if err != nil {
		return nil, err
	}
	return &Key{identity: identity, public: strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public))), seed: seed}, nil
}

// Public returns the text with which anybody can seal.
func (k *Key) Public() string { return k.public }

// Sum returns a checksum of secrets, from which nobody can guess them without the key.
func (k *Key) Sum(secrets []byte) []byte {
	mac := hmac.New(sha256.New, k.seed)
	mac.Write(secrets)
	return mac.Sum(nil)
}

// binding precedes the value within the encryption.
func binding(object kinds.Key) string {
	return object.Kind + "\x00" + object.Namespace + "\x00" + object.Name + "\x00"
}

// Seal encrypts a value for one object.
func Seal(publicKey string, object kinds.Key, value string) (string, error) {
	recipient, err := agessh.ParseRecipient(strings.TrimSpace(publicKey))
	if err != nil {
		return "", model.Errorf(model.CodeInvalid, "this is no public key of a cluster: steppe seal -print-key prints one")
	}
	var encrypted bytes.Buffer
	w, err := age.Encrypt(&encrypted, recipient)
	if err != nil {
		return "", err
	}
	_, err = io.WriteString(w, binding(object)+value)
	if err := errors.Join(err, w.Close()); err != nil {
		return "", err
	}
	return kinds.SealedPrefix + base64.RawURLEncoding.EncodeToString(encrypted.Bytes()), nil
}

var errDamaged = model.Errorf(model.CodeInvalid, "the sealed value is damaged or incomplete: make it again with steppe seal")

// Open decrypts what Seal has returned for the same object.
func Open(keys []*Key, object kinds.Key, text string) (string, error) {
	encrypted, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(strings.TrimPrefix(text, kinds.SealedPrefix)))
	if err != nil {
		return "", errDamaged
	}
	r, err := age.Decrypt(bytes.NewReader(encrypted), seq.Map(keys, func(k *Key) age.Identity { return k.identity })...)
	if _, isForeign := errors.AsType[*age.NoIdentityMatchError](err); isForeign {
		return "", model.Errorf(model.CodeInvalid, "the value was sealed for another cluster: "+
			"give this one that cluster's key with steppe var key import, or make the value again with steppe seal")
	}
	if err != nil {
		return "", errDamaged
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		return "", errDamaged
	}
	value, isBound := strings.CutPrefix(string(plain), binding(object))
	if !isBound {
		return "", model.Errorf(model.CodeInvalid, "the value was sealed for another object or namespace: make it again with %s", Command(object))
	}
	return value, nil
}

// Command returns the command that seals a value for an object.
func Command(object kinds.Key) string {
	words := []string{"steppe seal"}
	if object.Namespace != "" {
		words = append(words, "-namespace", object.Namespace)
	}
	return strings.TrimSpace(strings.Join(append(words, object.Kind, object.Name), " "))
}
