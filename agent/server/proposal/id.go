package proposal

import (
	"crypto/rand"
	"crypto/sha256"

	"github.com/google/uuid"
)

// ID hashes the parts into a version 4 UUID. A control loop that retries a failed proposal
// gets the same id, and the simulator replays exactly.
func ID(parts ...string) string {
	h := sha256.New()
	for _, p := range parts {
		h.Write([]byte(p))
		h.Write([]byte{0})
	}
	return formatUUID([16]byte(h.Sum(nil)))
}

// RandomID returns a random id. It is for request handlers, which run only once and so need no reproducible ids.
func RandomID() string {
	var b [16]byte
	// crypto/rand.Read never fails: it ends the process when the system has no randomness.
	_, _ = rand.Read(b[:])
	return formatUUID(b)
}

// formatUUID writes b as a version 4 UUID.
func formatUUID(b [16]byte) string {
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	return uuid.UUID(b).String()
}
