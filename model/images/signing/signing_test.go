package signing

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"testing"
)

func TestRSAWithPSS(t *testing.T) {
	private, err := rsa.GenerateKey(rand.Reader, minRSABits)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256([]byte("image"))
	signature, err := rsa.SignPSS(rand.Reader, private, crypto.SHA256, sum[:], nil)
	if key := (Key{public: &private.PublicKey}); err != nil || !key.Signed([]byte("image"), signature) || key.Signed([]byte("other"), signature) {
		t.Errorf("want the signature to hold for its own message alone: %v", err)
	}
}
