package redislock

import (
	"reflect"
	"runtime"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/redis/go-redis/v9"
)

// This file contains every use of go-redis internals. It is tested with go-redis 9.0.5, 9.7.3, 9.17.2 and 9.24.1. The
// table lists each internal detail, and what happens if a new version changes it.
//
//	name                             if it changes
//	hooksMixin, its state and slice  the client counts as having hooks, which is slower and safe
//	the address "FailoverClient"     waiters poll after a failover, until their connection is closed
//	WithTimeout copies the Options   every request goes through another goroutine, which is slower and safe
//	the default Dialer's package     likewise
//
// In addition, countedToken relies on go-redis calling MarshalBinary once each time it writes a command.

// followsSentinel reports whether a client came from redis.NewFailoverClient.
func followsSentinel(options *redis.Options) bool { return options.Addr == "FailoverClient" }

// hasCallbacks reports whether go-redis calls application code, which might block, when it connects or sends a command.
func hasCallbacks(options *redis.Options) bool {
	dialer := runtime.FuncForPC(reflect.ValueOf(options.Dialer).Pointer())
	if !strings.HasPrefix(dialer.Name(), reflect.TypeFor[redis.Options]().PkgPath()+".") {
		return true
	}
	for _, name := range []string{
		"OnConnect", "Limiter", "CredentialsProvider", "CredentialsProviderContext", "StreamingCredentialsProvider",
	} {
		// Older versions of go-redis lack some of these fields, so they are read by reflection.
		if callback := field(reflect.ValueOf(options), name); callback.IsValid() && !callback.IsZero() {
			return true
		}
	}
	return false
}

// withDeadlines returns a copy of the client that has the given timeout and respects context deadlines. It returns nil
// if the copy shares its Options with the original, since changing them would affect the application.
func withDeadlines(client *redis.Client, timeout time.Duration) *redis.Client {
	clone := client.WithTimeout(timeout)
	if clone.Options() == client.Options() {
		return nil
	}
	clone.Options().ContextTimeoutEnabled = true
	return clone
}

// mayHaveHooks reports whether the client might have hooks. It returns false only if the client is known to send
// commands unchanged.
func mayHaveHooks(client redis.UniversalClient) bool { return hookDetector(client)() }

// hookDetector returns a function that reports whether the client might have hooks, and is fast enough to call for each
// request. go-redis does not export its hooks, so the function reads private fields by reflection. If the fields are
// not as expected, it assumes that there are hooks.
func hookDetector(client redis.UniversalClient) func() bool {
	unknown := func() bool { return true }
	switch client.(type) {
	case *redis.Client, *redis.ClusterClient, *redis.Ring:
	default:
		return unknown // The application's own type may override Do.
	}
	mixin := field(reflect.ValueOf(client), "hooksMixin")
	load := func() reflect.Value { return mixin }
	// Newer versions of go-redis keep the hooks behind an atomic pointer. Older versions have a plain slice, which
	// go-redis itself also reads without a mutex.
	if state := field(mixin, "state"); state.Kind() == reflect.Pointer && !state.IsNil() {
		kind := state.Type().Elem()
		method, ok := state.Type().MethodByName("Load")
		if !ok || kind.PkgPath() != "sync/atomic" || !strings.HasPrefix(kind.Name(), "Pointer[") {
			return unknown
		}
		// Calling Load by reflection would cost up to a tenth of an uncontended acquisition. Cast the pointer instead,
		// which works because atomic.Pointer[T] has the same layout for every T.
		pointer, hooks := (*atomic.Pointer[byte])(state.UnsafePointer()), method.Type.Out(0).Elem()
		load = func() reflect.Value { return reflect.NewAt(hooks, unsafe.Pointer(pointer.Load())).Elem() }
	}
	if load().Kind() != reflect.Struct {
		return unknown
	}
	list, ok := load().Type().FieldByName("slice")
	if !ok || list.Type != reflect.TypeFor[[]redis.Hook]() {
		return unknown
	}
	return func() bool {
		hooks := load()
		return !hooks.IsValid() || hooks.FieldByIndex(list.Index).Len() > 0
	}
}

// field returns the named field of a struct or of a pointer to one, or the zero Value if there is no such field.
func field(value reflect.Value, name string) reflect.Value {
	if value = reflect.Indirect(value); value.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return value.FieldByName(name)
}
