package main

import (
	"testing"

	"github.com/steppe-project/steppe/plugins/suite"
)

func TestConformance(t *testing.T) { suite.Storage(t, &shared{root: t.TempDir()}) }
