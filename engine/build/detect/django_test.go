package detect

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestDjangoSettings(t *testing.T) {
	for settings, want := range map[string]string{
		`DEBUG = bool(os.environ.get('DJANGO_DEBUG', True))`:          "[DJANGO_DEBUG=] [] []",
		`DEBUG = os.getenv("DEBUG", "False")`:                         "[DEBUG=] [] []",
		`DEBUG = os.environ.get('DJANGO_DEBUG', '') != 'False'`:       "[DJANGO_DEBUG=False] [] []",
		`DEBUG = os.getenv("DEBUG", "1") != "0"`:                      "[DEBUG=0] [] []",
		`DEBUG = int(os.environ.get("DEBUG", 1))`:                     "[DEBUG=0] [] []",
		`DEBUG = env.bool("DEBUG", default=True)`:                     "[DEBUG=False] [] []",
		"env = environ.Env(DEBUG=(bool, True))\nDEBUG = env('DEBUG')": "[DEBUG=False] [] []",
		`DEBUG = env.bool("DEBUG", default=False)`:                    "[] [] []",
		`DEBUG = "RAILWAY_ENVIRONMENT" not in os.environ`:             "[] [] [Warning: DEBUG is on unless",
		`ALLOWED_HOSTS = [f"{APP_NAME}.fly.dev", "a.test"]`:           "[] [.fly.dev a.test] []",
		`ALLOWED_HOSTS = [f"{HOST}"]`:                                 "[] [] []",
	} {
		r, err := Project(fstest.MapFS{
			"requirements.txt": {Data: []byte("django")}, "shop/wsgi.py": {}, "shop/settings.py": {Data: []byte(settings)},
		}, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(r.Variables, r.Hosts, r.Notes); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", settings, got, want)
		}
	}
}
