package compose

import (
	"errors"

	"github.com/steppe-project/steppe/api/convert"
)

func Convert(sources []convert.Source, o convert.Options) (*convert.Result, error) {
	return nil, errors.New("not written")
}
