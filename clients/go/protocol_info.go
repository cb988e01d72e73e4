package redislock

import (
	"fmt"
	"time"
)

// Info is what [Locks.Inspect] saw.
type Info struct {
	Locked  bool
	Shared  bool          // The lock is held by readers or by permits.
	TTL     time.Duration // Until the last lease ends. Negative if the lock is free, or never expires.
	Waiters int           // Always 0 over a quorum.
	Holders []Holder      // Up to 100 of them.
}

// A Holder is one grant of a lock, which [Locks.ForceRelease] can end.
type Holder struct {
	Key, Owner string
	Token      int64         // 0 for a lock of other software, and for a reader over a quorum.
	TTL        time.Duration // Negative if the lease never expires.

	holds int64 // How often the owner has entered the lock on the server.
}

// decodeInfo decodes a reply to LOCK.INFO or LOCK.QINFO.
func decodeInfo(key string, r result) (Info, error) {
	lock := decodeFields(r.value)
	switch {
	case r.err != nil:
		return Info{}, explain(r.err)
	case lock["state"] == nil:
		return Info{}, fmt.Errorf("%w: %#v", errUnexpectedReply, r.value)
	}
	info := Info{
		Locked:  lock["state"] == "held",
		Shared:  lock["mode"] == "shared",
		TTL:     milliseconds(lock.number("ttl")),
		Waiters: int(lock.number("waiters")),
	}
	if grants, ok := lock["grants"].([]any); ok {
		holds := decodeFields(lock["owners"])
		for _, value := range grants {
			g := decodeFields(value)
			owner := fmt.Sprint(g["owner"])
			h := Holder{key, owner, g.number("token"), milliseconds(g.number("ttl")), holds.number(owner)}
			info.Holders = append(info.Holders, h)
		}
		return info, nil
	}

	// A quorum has one token for all owners.
	owners, _ := lock["owners"].([]any)
	for _, owner := range owners {
		h := Holder{Key: key, Owner: fmt.Sprint(owner), TTL: info.TTL}
		if !info.Shared {
			h.Token = lock.number("token")
		}
		info.Holders = append(info.Holders, h)
	}
	return info, nil
}

// isPersistentForeignKey reports whether LOCK.INFO shows a key that the module did not write and that never expires.
func isPersistentForeignKey(r result) bool {
	info := decodeFields(r.value)
	layout, hasLayout := info["layout"].(string)
	return hasLayout && layout != "module" && info.number("ttl") == -1
}

// fields are a map in a reply.
type fields map[any]any

// decodeFields reads both versions of the protocol.
func decodeFields(value any) fields {
	if m, ok := value.(map[any]any); ok {
		return m
	}
	f := fields{}
	for list, _ := value.([]any); len(list) >= 2; list = list[2:] {
		f[fmt.Sprint(list[0])] = list[1]
	}
	return f
}

func (f fields) number(name string) int64 {
	number, _ := f[name].(int64)
	return number
}
