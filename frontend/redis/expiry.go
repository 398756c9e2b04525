package redis

import (
	"math"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

// relativeMillis converts an expiry argument to milliseconds from now. unit is EX, PX, EXAT or PXAT, as in SET. ok is false if
// the amount is out of range.
func (v *view) relativeMillis(unit string, amount int64) (millis int64, ok bool) {
	scale := int64(1)
	if unit[0] == 'E' {
		scale = 1000
	}
	if bound := math.MaxInt64 / 2 / scale; amount > bound || amount < -bound {
		return 0, false
	}
	if strings.HasSuffix(unit, "AT") {
		return amount*scale - v.currentMillis(), true
	}
	return amount * scale, true
}

func invalidExpireTime(command string) resp.Reply {
	return resp.Errorf("invalid expire time in '%s' command", command)
}

// cmdExpire returns the handler for EXPIRE, PEXPIRE, EXPIREAT or PEXPIREAT. unit is the matching option of SET, such as EX.
func cmdExpire(unit string) func(*view, []string) resp.Reply {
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
		if (only["NX"] && len(only) > 1) || (only["GT"] && only["LT"]) {
			return resp.Errorf("NX and XX, GT or LT options at the same time are not compatible")
		}
		amount, ok := parseInteger(args[1])
		if !ok {
			return errNotInteger
		}
		millis, ok := v.relativeMillis(unit, amount)
		if !ok {
			return invalidExpireTime(command)
		}
		e := v.get(args[0])
		timed := e.ttlMillis != noExpiry
		if !e.exists || (only["NX"] && timed) || (only["XX"] && !timed) ||
			(only["GT"] && (!timed || millis <= v.remainingMillis(e))) || (only["LT"] && timed && millis >= v.remainingMillis(e)) {
			return resp.Int(0)
		}
		e.expire(millis)
		return resp.Int(1)
	}
}

func cmdPersist(v *view, args []string) resp.Reply {
	e := v.get(args[0])
	if e.ttlMillis == noExpiry {
		return resp.Int(0)
	}
	e.ttlMillis, e.written = noExpiry, true
	return resp.Int(1)
}

// cmdTTL returns the handler for TTL (unit 1000) or PTTL (unit 1). unit is in milliseconds.
func cmdTTL(unit int64) func(*view, []string) resp.Reply {
	return func(v *view, args []string) resp.Reply {
		switch e := v.get(args[0]); {
		case !e.exists:
			return resp.Int(-2)
		case e.ttlMillis == noExpiry:
			return resp.Int(-1)
		default:
			return resp.Int((v.remainingMillis(e) + unit/2) / unit)
		}
	}
}

// cmdTime implements TIME, which returns Unix seconds and microseconds.
func cmdTime(v *view, _ []string) resp.Reply {
	now := v.currentMillis()
	return resp.Array{resp.Bulk(strconv.FormatInt(now/1000, 10)), resp.Bulk(strconv.FormatInt(now%1000*1000, 10))}
}
