package model

import (
	"cmp"
	"time"
)

// The defaults and limits of a lock's TTL and delay.
const (
	DefaultLockTTL   = 15 * time.Second
	DefaultLockDelay = 15 * time.Second
	MinLockTTL       = time.Second
	MaxLockTime      = 24 * time.Hour
)

// The reasons why a lock makes a request fail.
const (
	LockHeld = "held" // the variable has a lock, and the request does not have its ID
	LockLost = "lost" // the request has the ID of a lock that has expired or was released
)

// VariableLock is a lock as the API shows it. TTL and LockDelay are durations such as "15s"; empty means the default.
type VariableLock struct {
	// ID is chosen by the servers. Only the holder and management tokens see it.
	ID string
	// TTL is how long the lock lasts after it was acquired or renewed.
	TTL string
	// LockDelay is how long nobody can acquire it after it has expired.
	LockDelay string
}

// Times parses and checks the TTL and the delay. l may be nil.
func (l *VariableLock) Times() (ttl, delay time.Duration, err error) {
	l = cmp.Or(l, &VariableLock{})
	ttl, err = time.ParseDuration(cmp.Or(l.TTL, DefaultLockTTL.String()))
	if err != nil || ttl < MinLockTTL || ttl > MaxLockTime {
		return 0, 0, Errorf(CodeInvalid, "the lock's TTL is %q: give a duration from 1s to 24h", shorten(l.TTL))
	}
	delay, err = time.ParseDuration(cmp.Or(l.LockDelay, DefaultLockDelay.String()))
	if err != nil || delay < 0 || delay > MaxLockTime {
		return 0, 0, Errorf(CodeInvalid, "the lock's delay is %q: give a duration from 0s to 24h", shorten(l.LockDelay))
	}
	return ttl, delay, nil
}

// HeldLock is the stored record of a variable's lock. It stores no deadline: each leader times the lock with its own monotonic
// clock, starting when it first sees the lock's current ModifyIndex.
type HeldLock struct {
	Namespace, Path, ID string
	TTL, Delay          time.Duration
	// Expired means that the TTL has passed, and the lock cannot be acquired until its LockDelay is over.
	Expired     bool
	ModifyIndex uint64
}

// Public returns the lock as the API shows it. l may be nil.
func (l *HeldLock) Public(withID bool) *VariableLock {
	if l == nil {
		return nil
	}
	out := &VariableLock{TTL: l.TTL.String(), LockDelay: l.Delay.String()}
	if withID {
		out.ID = l.ID
	}
	return out
}

// Refuses returns why a caller with the given lock ID, which may be empty, cannot write the variable. It returns "" if the
// write is allowed. l is nil for a variable without a lock.
func (l *HeldLock) Refuses(id string) string {
	switch {
	case id == "" && l == nil:
		return ""
	case id == "":
		return LockHeld
	case l == nil || l.ID != id || l.Expired:
		return LockLost
	}
	return ""
}
