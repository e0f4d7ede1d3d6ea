package jobspec

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/confine"
)

func TestConfinedFunctions(t *testing.T) {
	top := t.TempDir()
	err := errors.Join(os.Mkdir(top+"/in", 0o700), os.WriteFile(top+"/in/own", nil, 0o600), os.WriteFile(top+"/secret", nil, 0o600),
		os.Symlink("..", top+"/in/link"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(confine.Variable, top+"/in")
	for call, refused := range map[string]bool{
		`file("own")`: false, `fileexists("missing")`: false, `length(fileset(".", "o*"))`: false,
		`file("../secret")`: true, `filebase64("link/secret")`: true, `file("~/.profile")`: true, `fileexists("../missing")`: true,
		`length(fileset(".", "../*"))`: true, `length(fileset(".", "l*/s*"))`: true,
	} {
		_, err := Parse(top+"/in/job.hcl", []byte("job \"a\" {\n meta {\n a = "+call+"\n }\n}\n"), Options{AllowFS: true})
		if refused != (err != nil && strings.Contains(err.Error(), confine.ErrOutside.Error())) || !refused && err != nil {
			t.Errorf("%s: got %v, want a refusal: %v", call, err, refused)
		}
	}
}
