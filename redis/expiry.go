package redis

import (
	"math"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/redis/resp"
)

// millis converts an amount in a unit of SET to milliseconds from now; ok is false if it is out of range.
func (v *view) millis(unit string, amount int64) (millis int64, ok bool) {
	scale := int64(1)
	if unit[0] == 'E' {
		scale = 1000
	}
	if bound := math.MaxInt64 / 2 / scale; amount > bound || amount < -bound {
		return 0, false
	}
	if strings.HasSuffix(unit, "AT") {
		return amount*scale - v.clock(), true
	}
	return amount * scale, true
}

func badTime(command string) resp.Reply {
	return resp.Errorf("invalid expire time in '%s' command", command)
}

// expire is EXPIRE or one of its forms, by the unit that SET has for it.
func expire(unit string) func(*view, []string) resp.Reply {
	command := map[string]string{"EX": "expire", "PX": "pexpire", "EXAT": "expireat", "PXAT": "pexpireat"}[unit]
	return func(v *view, args []string) resp.Reply {
		only := map[string]bool{}
		for _, option := range args[2:] {
			switch name := strings.ToUpper(option); name {
			case "NX", "XX", "GT", "LT":
				only[name] = true
			default:
				return resp.Errorf("Unsupported option %.64s", option)
			}
		}
		if only["NX"] && len(only) > 1 || only["GT"] && only["LT"] {
			return resp.Errorf("NX and XX, GT or LT options at the same time are not compatible")
		}
		amount, ok := integer(args[1])
		if !ok {
			return notInteger
		}
		millis, ok := v.millis(unit, amount)
		if !ok {
			return badTime(command)
		}
		e := v.get(args[0])
		timed := e.lifetime != forever
		if !e.exists || only["NX"] && timed || only["XX"] && !timed ||
			only["GT"] && (!timed || millis <= v.left(e)) || only["LT"] && timed && millis >= v.left(e) {
			return resp.Int(0)
		}
		e.expire(millis)
		return resp.Int(1)
	}
}

func persist(v *view, args []string) resp.Reply {
	e := v.get(args[0])
	if e.lifetime == forever {
		return resp.Int(0)
	}
	e.lifetime, e.written = forever, true
	return resp.Int(1)
}

// timeToLive is TTL or PTTL, by the milliseconds of its unit.
func timeToLive(unit int64) func(*view, []string) resp.Reply {
	return func(v *view, args []string) resp.Reply {
		switch e := v.get(args[0]); {
		case !e.exists:
			return resp.Int(-2)
		case e.lifetime == forever:
			return resp.Int(-1)
		default:
			return resp.Int((v.left(e) + unit/2) / unit)
		}
	}
}

// clock is TIME: seconds and microseconds.
func clock(v *view, _ []string) resp.Reply {
	now := v.clock()
	return resp.Array{resp.Bulk(strconv.FormatInt(now/1000, 10)), resp.Bulk(strconv.FormatInt(now%1000*1000, 10))}
}
