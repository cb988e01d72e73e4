package redislock

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// A publisher opens a subscription on a connection of its own.
type publisher func(ctx context.Context, channel string) (subscription, error)

type subscription interface {
	// receive returns the next event, or os.ErrDeadlineExceeded after the attempt timeout.
	receive(ctx context.Context) (event, error)
	ping(ctx context.Context) error
	close()
}

// An event is what a subscription received. Its zero value is a mere sign of life.
type event struct {
	isConfirmation bool
	message        string
}

func publisherOf(client redis.UniversalClient) publisher {
	return func(ctx context.Context, channel string) (subscription, error) {
		return pubSub{client.Subscribe(ctx, channel)}, nil
	}
}

type pubSub struct{ *redis.PubSub }

func (p pubSub) receive(ctx context.Context) (event, error) {
	received, err := p.ReceiveTimeout(ctx, attemptTimeout)
	switch received := received.(type) {
	case *redis.Message:
		return event{message: received.Payload}, err
	case *redis.Subscription:
		return event{isConfirmation: true}, err
	}
	return event{}, err
}

func (p pubSub) ping(ctx context.Context) error { return p.Ping(ctx) }
func (p pubSub) close()                         { p.Close() }
