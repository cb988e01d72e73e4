// Package tracing_test checks the README's example for OpenTelemetry. It is a package of its own, so that the other tests
// can run with oldest.mod, which lacks OpenTelemetry.
package tracing_test

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"redislock"
	"redislock/redislocktest"
)

func traceLocks(locks *redislock.Locks, tracer trace.Tracer) {
	locks.AddListener(func(ctx context.Context, e redislock.Event) {
		_, span := tracer.Start(ctx, "lock "+string(e.Kind), trace.WithTimestamp(time.Now().Add(-e.Duration)))
		span.SetAttributes(attribute.String("lock.key", e.Key), attribute.String("lock.outcome", string(e.Outcome)))
		span.End()
	})
}

func TestEachWaitAndHoldIsAChildOfTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exporter := tracetest.NewInMemoryExporter()
		tracer := sdk.NewTracerProvider(sdk.WithSyncer(exporter)).Tracer("shop")
		locks := redislock.New(redislocktest.NewMemoryServer())
		traceLocks(locks, tracer)

		ctx, request := tracer.Start(t.Context(), "request")
		const taken = 5
		for range taken {
			err := locks.Run(ctx, "k", func(ctx context.Context, _ *redislock.Lock) error {
				_, _, err := locks.TryAcquire(ctx, "k", redislock.Wait(time.Second))
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}

		got := map[string]int{}
		for _, span := range exporter.GetSpans() {
			if span.Parent.SpanID() != request.SpanContext().SpanID() {
				t.Errorf("%s is no child of the request", span.Name)
			}
			got[span.Name+" "+span.Attributes[1].Value.AsString()+" "+span.EndTime.Sub(span.StartTime).String()]++
		}
		want := map[string]int{"lock acquisition granted 0s": taken, "lock acquisition busy 1s": taken, "lock hold released 1s": taken}
		if !maps.Equal(got, want) {
			t.Errorf("want %v, got %v", want, got)
		}
	})
}
