package redislock_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
)

// wantCause checks, for each kind of client, that TryAcquire and Inspect report the real cause of a connection failure
// rather than only "no reply".
func wantCause(t *testing.T, address string, isRight func(error) bool, options ...redislock.Option) {
	t.Parallel()
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	for kind, connect := range map[string]func() redis.UniversalClient{
		"quorum": nil,
		"server": func() redis.UniversalClient { return redis.NewClient(&redis.Options{Addr: address, TLSConfig: config}) },
		"cluster": func() redis.UniversalClient {
			return redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{address}, TLSConfig: config})
		},
	} {
		for name, call := range map[string]func(*redislock.Locks) error{
			"try": func(locks *redislock.Locks) error {
				_, _, err := locks.TryAcquire(t.Context(), "k", options...)
				return err
			},
			"inspect": func(locks *redislock.Locks) error { _, err := locks.Inspect(t.Context(), "k"); return err },
		} {
			firstCall := func() error {
				if connect == nil {
					return call(redislock.NewQuorum(&redis.Options{Addr: address, TLSConfig: config}))
				}
				client := connect()
				defer client.Close()
				return call(redislock.New(client))
			}
			isNamed := func(err error) bool { return isRight(err) && !strings.Contains(fmt.Sprint(err), "no reply") }
			failed := make(chan error)
			go func() {
				// On a busy machine, a call can time out before the handshake has shown the cause.
				err := firstCall()
				for end := time.Now().Add(20 * time.Second); !isNamed(err) && errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(end); {
					err = firstCall()
				}
				failed <- err
			}()
			defer func() {
				if err := <-failed; !isNamed(err) {
					t.Errorf("%s, %s: %v", kind, name, err)
				}
			}()
		}
	}
}

func TestErrBusyDoesNotCallAFreeLockTaken(t *testing.T) {
	inQuietTime := newServer(t, "--lock.max-ttl", "600000")
	_, err := redislock.New(inQuietTime).Acquire(t.Context(), "k", redislock.Wait(time.Millisecond), redislock.FailoverTimeout(time.Minute))
	if !errors.Is(err, redislock.ErrBusy) || !strings.Contains(err.Error(), "in time: the server has paused new locks (QUIET ") {
		t.Error(err)
	}
}

func TestARefusedCertificateIsNamed(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	wantCause(t, server.Listener.Addr().String(), func(err error) bool {
		_, isRejected := errors.AsType[*tls.CertificateVerificationError](err)
		return isRejected
	}, redislock.FailoverTimeout(3*time.Second)) // On a busy machine, checking a certificate can outlast the default.
}

// The listener behaves like a Redis port without TLS: it accepts the connection, and never answers the handshake.
func TestTLSAgainstAPlainPortIsNamed(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()
	wantCause(t, listener.Addr().String(), func(err error) bool {
		return errors.Is(err, os.ErrDeadlineExceeded) && strings.Contains(err.Error(), "does not use TLS")
	})
}

func TestAFullCoordinatorIsLeft(t *testing.T) {
	t.Parallel()
	ctx, full := t.Context(), newServer(t, "--maxclients", "1")
	check(t, full.Ping(ctx).Err())
	healthy := newServer(t, "--loadmodule", filepath.Join(filepath.Dir(module), "libredis_quorum.so"),
		"--lock.quorum-max-ttl", "60000", "--quorum.node-timeout", "1500")
	check(t, healthy.Do(ctx, "LOCK.QUIET", "END").Err())
	check(t, healthy.ConfigSet(ctx, "quorum.nodes", healthy.Options().Addr).Err())
	check(t, healthy.Do(ctx, "ACL", "SETUSER", "job", "on", ">job", "~*", "+@all").Err())
	for _, login := range []string{"", "job"} {
		locks := redislock.NewQuorum(
			&redis.Options{Addr: full.Options().Addr, Username: login, Password: login},
			&redis.Options{Addr: healthy.Options().Addr, Username: login, Password: login})
		check(t, <-acquireAndRelease(ctx, locks, "k"))
		check(t, locks.Close())
	}
}
