//go:build !linux

package cluster

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/api"
)

func dialAdmin(context.Context, string) (*api.Client, error) {
	return nil, errors.New("agents run only on Linux")
}
