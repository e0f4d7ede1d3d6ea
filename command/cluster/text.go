package cluster

import (
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

func refuse(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func joinLine(t *join.Created) string { return "steppe join " + hint.Word(t.Address) + " " + t.Secret }
