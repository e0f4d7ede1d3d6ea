//go:build !linux

package upgrade

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/binaries"
)

func (*request) here(context.Context, *base.IO, map[string]*binaries.File) error {
	return errors.New("this machine is no server: name one with -ssh USER@HOST, or use a context that goes through SSH")
}
