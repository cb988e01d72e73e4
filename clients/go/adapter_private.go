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

// This file has all that the package relies on beyond the public API of go-redis. Tested: 9.0.5, 9.7.3, 9.17.2 and 9.24.1.
//
//	name                             if it changes
//	hooksMixin, its state and slice  the client counts as having hooks, which is slower and safe
//	the address "FailoverClient"     waiters poll after a failover, until their connection is closed
//	WithTimeout copies the Options   every request goes through another goroutine, which is slower and safe
//	the default Dialer's package     likewise
//
// A countedToken also relies on one call of MarshalBinary for each write of a command.

// followsSentinel reports whether a client came from redis.NewFailoverClient.
func followsSentinel(options *redis.Options) bool { return options.Addr == "FailoverClient" }

// hasCallbacks reports whether a new connection or a command runs code of the application, which may block.
func hasCallbacks(options *redis.Options) bool {
	dialer := runtime.FuncForPC(reflect.ValueOf(options.Dialer).Pointer())
	if !strings.HasPrefix(dialer.Name(), reflect.TypeFor[redis.Options]().PkgPath()+".") {
		return true
	}
	for _, name := range []string{
		"OnConnect", "Limiter", "CredentialsProvider", "CredentialsProviderContext", "StreamingCredentialsProvider",
	} {
		// Older versions lack some of them.
		if callback := field(reflect.ValueOf(options), name); callback.IsValid() && !callback.IsZero() {
			return true
		}
	}
	return false
}

// withDeadlines returns a copy of a client that keeps to the deadline of a context, or nil.
func withDeadlines(client *redis.Client, timeout time.Duration) *redis.Client {
	clone := client.WithTimeout(timeout)
	if clone.Options() == client.Options() {
		return nil
	}
	clone.Options().ContextTimeoutEnabled = true
	return clone
}

// mayHaveHooks reports false only for a client that is known to send commands as they are.
func mayHaveHooks(client redis.UniversalClient) bool { return hookDetector(client)() }

// hookDetector returns mayHaveHooks for one client, quick enough for each request. go-redis does not export its hooks,
// so this reads its fields, and a version with other fields counts as having hooks.
func hookDetector(client redis.UniversalClient) func() bool {
	unknown := func() bool { return true }
	switch client.(type) {
	case *redis.Client, *redis.ClusterClient, *redis.Ring:
	default:
		return unknown // The application's own type may override Do.
	}
	mixin := field(reflect.ValueOf(client), "hooksMixin")
	load := func() reflect.Value { return mixin }
	// Newer versions keep the list behind an atomic pointer. Older ones read their hooks without a mutex, too.
	if state := field(mixin, "state"); state.Kind() == reflect.Pointer && !state.IsNil() {
		kind := state.Type().Elem()
		method, ok := state.Type().MethodByName("Load")
		if !ok || kind.PkgPath() != "sync/atomic" || !strings.HasPrefix(kind.Name(), "Pointer[") {
			return unknown
		}
		// Calling Load by reflection takes up to a tenth of the time of a free lock. All atomic.Pointers have one layout.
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

// field returns the zero Value if there is no such field.
func field(value reflect.Value, name string) reflect.Value {
	if value = reflect.Indirect(value); value.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return value.FieldByName(name)
}
