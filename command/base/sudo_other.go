//go:build !linux

package base

import (
	"errors"
	"os/user"
)

// savesForSudoCaller is not set, because no command needs root on these systems.
const savesForSudoCaller = false

func asUser(*user.User, func() error) error { return errors.ErrUnsupported }
