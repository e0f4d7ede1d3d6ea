//go:build !seccomp

package oci

import (
	"errors"

	"github.com/opencontainers/runc/libcontainer/configs"
)

func compile(*configs.Seccomp) ([]byte, error) { return nil, errors.New(Unfiltered) }
