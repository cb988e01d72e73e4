package redislock

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A dialer opens a connection of the package's own to a coordinator. A pool of go-redis would not do: it sends
// LOCK.QACQUIRE again after an error, and cannot close the connection of a cancelled BLOCK.
type dialer func(ctx context.Context) (connection, error)

// A connection never reconnects, and sends nothing again.
type connection interface {
	// execute closes the connection when ctx ends, which ends the command on the coordinator, and returns errNoReply.
	execute(ctx context.Context, c command) result
	close()
}

func newDialer(options redis.Options) dialer {
	if options.Addr == "" {
		options.Addr = "localhost:6379"
	}
	if options.Network == "" {
		options.Network = "tcp"
		if strings.HasPrefix(options.Addr, "/") {
			options.Network = "unix"
		}
	}
	if options.Dialer == nil {
		options.Dialer = redis.NewDialer(&redis.Options{DialTimeout: attemptTimeout, TLSConfig: options.TLSConfig})
	}
	options.Protocol = 2 // Without push messages, go-redis never moves a connection.
	options.PoolSize, options.MinIdleConns, options.MaxRetries = 1, 0, -1
	options.ReadTimeout, options.WriteTimeout = -1, -1
	options.ConnMaxIdleTime, options.ConnMaxLifetime = -1, 0
	return func(ctx context.Context) (connection, error) {
		socket, err := dial(ctx, options)
		if err != nil {
			return nil, err
		}
		options := options
		options.Dialer = func(context.Context, string, string) (net.Conn, error) { return socket, nil }
		return clientConnection{redis.NewClient(&options), socket}, nil
	}
}

// dial returns when ctx ends, which older versions of go-redis ignore with TLS.
func dial(ctx context.Context, options redis.Options) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	began := time.Now()
	connected, failed := make(chan net.Conn), make(chan error, 1)
	go func() {
		socket, err := options.Dialer(ctx, options.Network, options.Addr)
		if err != nil {
			failed <- err
			return
		}
		select {
		case connected <- socket:
		case <-ctx.Done():
			socket.Close()
		}
	}()
	select {
	case socket := <-connected:
		return socket, nil
	case err := <-failed:
		// This deadline is the attempt's, and must not pass for the caller's.
		if ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
	case <-ctx.Done():
	}
	if options.TLSConfig != nil && time.Since(began) >= slowHandshake {
		return nil, unfinishedHandshake(options.Addr)
	}
	return nil, errNoReply
}

// A clientConnection is a client that has one socket for life.
type clientConnection struct {
	client *redis.Client
	socket net.Conn
}

func (c clientConnection) execute(ctx context.Context, request command) result {
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	value, err := c.client.Do(context.WithoutCancel(ctx), request...).Result()
	if isOpen := stop(); !isOpen {
		return result{err: errNoReply}
	}
	return result{value: value, err: err}
}

func (c clientConnection) close() {
	c.client.Close()
	c.socket.Close()
}
