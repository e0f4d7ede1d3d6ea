package config

import "time"

// History limits what each server keeps for the timeline and for reads of the past.
type History struct {
	// Enabled records the history. Default true.
	Enabled bool `hcl:"enabled,optional"`
	// MaxAge is how long it is kept: 1h or more. Default 720h.
	MaxAge string `hcl:"max_age,optional"`
	// MaxMB limits its disk space in MiB. Default 1024.
	MaxMB int `hcl:"max_mb,optional"`
}

func (k *checker) history() {
	h := k.c.History
	if age, err := time.ParseDuration(h.MaxAge); err != nil {
		k.bad("history.max_age", "%s", noDuration(h.MaxAge))
	} else if age < time.Hour {
		k.bad("history.max_age", "%q is less than 1h: to keep nothing, set enabled = false", h.MaxAge)
	}
	k.between("history.max_mb", h.MaxMB, 16, 1<<20)
}
