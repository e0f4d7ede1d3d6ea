package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/apps"
)

func TestCrashWhileAFirstReleaseWaits(t *testing.T) {
	for _, process := range []string{"mail", ""} {
		t.Run(process, func(t *testing.T) {
			s := newShop(t, 1)
			s.fate["web a"] = "wait"
			mail := worker("mail", "a")
			mail.Meta[apps.MetaProcess] = process
			s.begin(deploy("one", web("a"), mail))
			s.until("healthy worker", func() bool {
				s.work()
				return s.job("mail").Stable
			})
			s.exit(s.instance("mail", "a"), 3)
			if process != "" {
				s.wantText(s.await(1, apps.Failed).Failure, "mail ended with exit code 3")
				return
			}
			s.until("word of the crash", func() bool { return strings.Contains(fmt.Sprint(s.release(1).Steps), "mail ended with exit code 3") })
			delete(s.fate, "web a")
			s.await(1, apps.Live)
		})
	}
}
