package store

import (
	"hash/maphash"
	"math/bits"
)

// hashIndex finds the slots whose keys have a given hash. It uses linear hashing, which adds or removes one bucket at a time, so no
// write waits for a rehash. A Go map would never release the memory of deleted rows.
type hashIndex struct {
	slots   *slotList
	buckets pagedList[uint32, slotID] // the first slot of each chain; there are one or two buckets for each slot
	seed    maphash.Seed              // random, so that clients cannot choose colliding keys
	mask    uint32                    // see rowLayout.hashMask
}

func newHashIndex(slots *slotList, mask uint32) hashIndex {
	h := hashIndex{slots: slots, seed: maphash.MakeSeed(), mask: mask}
	h.buckets.push(noSlot)
	return h
}

// hashName and hashNameBytes return the same hash of a key.
func (h *hashIndex) hashName(table, subtable byte, name string) uint32 {
	return h.mixPrefix(table, subtable, maphash.String(h.seed, name))
}

func (h *hashIndex) hashNameBytes(table, subtable byte, name []byte) uint32 {
	return h.mixPrefix(table, subtable, maphash.Bytes(h.seed, name))
}

func (h *hashIndex) mixPrefix(table, subtable byte, nameHash uint64) uint32 {
	return (uint32(nameHash) + uint32(table)<<8 + uint32(subtable)) & h.mask
}

// bucket returns the start of the chain for a hash. The hash's low bits select a bucket, or its parent if the bucket does not exist.
func (h *hashIndex) bucket(hash uint32) *slotID {
	i := hash & (1<<bits.Len32(h.buckets.len) - 1)
	if i >= h.buckets.len {
		i = parentBucket(i)
	}
	return h.buckets.at(i)
}

// parentBucket returns the bucket from which bucket i is split off: i without its highest bit.
func parentBucket(i uint32) uint32 { return i &^ (1 << bits.Len32(i>>1)) }

// first returns the first slot with a hash, or noSlot.
func (h *hashIndex) first(hash uint32) slotID { return h.seek(*h.bucket(hash), hash) }

// next returns the next slot with the same hash, or noSlot.
func (h *hashIndex) next(slot slotID) slotID {
	s := h.slots.at(slot)
	return h.seek(s.next, s.hash)
}

func (h *hashIndex) seek(slot slotID, hash uint32) slotID {
	for slot != noSlot && h.slots.at(slot).hash != hash {
		slot = h.slots.at(slot).next
	}
	return slot
}

func (h *hashIndex) add(slot slotID, hash uint32) {
	s := h.slots.at(slot)
	s.hash, s.next = hash, noSlot
	h.distribute(slot)
	if h.buckets.len < uint32(h.slots.len) {
		parent := h.buckets.at(parentBucket(h.buckets.push(noSlot)))
		chain := *parent
		*parent = noSlot
		h.distribute(chain)
	}
}

func (h *hashIndex) remove(slot slotID) {
	*h.linkTo(slot) = h.slots.at(slot).next
	for h.buckets.len/2 >= uint32(h.slots.len) {
		h.distribute(h.buckets.pop())
	}
}

// renumber prepares for the move of a row to another slot.
func (h *hashIndex) renumber(from, to slotID) { *h.linkTo(from) = to }

// distribute puts each slot of a detached chain into its bucket.
func (h *hashIndex) distribute(slot slotID) {
	for slot != noSlot {
		s := h.slots.at(slot)
		bucket, next := h.bucket(s.hash), s.next
		s.next, *bucket = *bucket, slot
		slot = next
	}
}

// linkTo returns the bucket or the next field that refers to a slot.
func (h *hashIndex) linkTo(slot slotID) *slotID {
	link := h.bucket(h.slots.at(slot).hash)
	for *link != slot {
		if *link == noSlot {
			panic("store: a row is missing from the hash index")
		}
		link = &h.slots.at(*link).next
	}
	return link
}
