package answers

import (
	"slices"
	"testing"
	"testing/synctest"
)

const megabyte = 1 << 20

func TestPartiesShareTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, reads := NewBudget(8*megabyte), make(chan struct{})
		sending, results := make(chan string, 20), make(chan error, 20)
		ask := func(party string, bytes int) {
			go func() {
				results <- b.Deliver(t.Context(), party, Patience, func() (Answer, error) {
					return Answer{bytes, func() error { sending <- party; <-reads; return nil }}, nil
				})
			}()
			synctest.Wait()
		}
		expect := func(when string, want ...string) {
			t.Helper()
			synctest.Wait()
			var got []string
			for len(sending) > 0 {
				got = append(got, <-sending)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: %v begin to send, want %v", when, got, want)
			}
		}
		for range 6 {
			ask("a", megabyte)
		}
		expect("one party asks for too much", "a", "a", "a", "a")
		reads <- struct{}{}
		expect("one of its clients has read", "a")
		ask("a", Large)
		expect("a small answer", "a")
		ask("b", 100*megabyte)
		ask("c", megabyte)
		expect("other parties, one with more than the budget", "b", "c")
		if first, second := <-results, <-results; first != nil || second != ErrBusy {
			t.Errorf("got %v and %v, want one answer, and a refusal of the one that waits", first, second)
		}
		close(reads)
	})
}

func TestLargeMessageAwaitsItsReceipt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, passed := WithReceipts(t.Context())
		AwaitReceipt(ctx, Large)
		AwaitReceipt(t.Context(), megabyte) // its caller is another process
		done := make(chan struct{}, 1)
		go func() { AwaitReceipt(ctx, megabyte); done <- struct{}{} }()
		for want, bytes := range []int{Large, megabyte} {
			passed(bytes)
			synctest.Wait()
			if len(done) != want {
				t.Errorf("after a message of %d bytes, %d waits have ended, want %d", bytes, len(done), want)
			}
		}
	})
}
