-- The load of `script/bench consul`, for wrk. Arguments: put or get, the number of keys, the value size, a tag.
-- Every put writes a new value, because Consul's API ignores a write that changes nothing. The tag must be unique to the process.
local verb, keys, before, after
local sent = 0

function init(args)
    verb, keys = args[1], tonumber(args[2])
    local size, tag = tonumber(args[3]), args[4]
    local host = " HTTP/1.1\r\nHost: " .. wrk.host .. "\r\n"
    if verb == "put" then
        local padding = tag .. string.rep(".", size - #tag - 12)
        before, after = "PUT /v1/kv/bench/", host .. "Content-Length: " .. size .. "\r\n\r\n" .. padding
    else
        before, after = "GET /v1/kv/bench/", "?consistent" .. host .. "\r\n"
    end
    sent = tonumber(tag) * 1000
end

function request()
    sent = sent + 1
    local key = (sent * 7919) % keys -- a prime step visits every key, in scattered order
    if verb == "put" then
        return string.format("%s%d%s%012d", before, key, after, sent)
    end
    return before .. key .. after
end

function done(summary, latency)
    local errors = summary.errors
    io.write(string.format('{"requests": %d, "seconds": %f, "errors": %d, "p99_ms": %f}\n', summary.requests, summary.duration / 1e6,
        errors.connect + errors.read + errors.write + errors.status + errors.timeout, latency:percentile(99) / 1000))
end
