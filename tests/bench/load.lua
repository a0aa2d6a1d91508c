-- For wrk: PUTs, PUTs of ever new values (CHANGE), GETs or transactions (TXN) of numbered keys; the result as one line of JSON.
-- Arguments: the method, the path with %s for the key, the first key, the number of keys, the number of requests that earlier loads have
-- made, the seconds at the start that do not count, and the ports of the nodes on this machine, one for each thread.
local VALUE = string.rep("v", 100)
local method, path, first, keys, number, only_request, before_series, after_series

-- The word SERIES in a header becomes the end of the name of a series, and a number. wrk does not tell which connection a request is for.
-- So the series take turns, and there are so many that none has two requests at a time.
local SERIES = 1024

local threads = {}

function setup(thread)
  table.insert(threads, thread)
  thread:set("thread_number", #threads)
end

-- Lua's own clock has whole seconds.
local ffi = require("ffi")
ffi.cdef("typedef struct { long s; long us; } moment; int gettimeofday(moment *, void *);")
local moment = ffi.new("moment")
local warm_at_s

local function now_s()
  ffi.C.gettimeofday(moment, nil)
  return tonumber(moment.s) + tonumber(moment.us) / 1e6
end

-- If the first key exists, put both.
local TXN = '{"if":[{"key":"%s","exists":true}],"then":[{"put":{"key":"%s","value":"%s"}},{"put":{"key":"%s","value":"%s"}}]}'

local function key(offset)
  return string.format("bench/%09d", first + offset % keys)
end

local function build(offset)
  local own = key(offset)
  if method == "TXN" then
    return wrk.format("POST", "/txn", nil, TXN:format(own, own, VALUE, key(offset + 1), VALUE))
  end
  if method == "CHANGE" then
    return wrk.format("PUT", path:format(own), nil, string.format("%020d", offset) .. VALUE:sub(21))
  end
  return wrk.format(method, path:format(own), nil, method == "PUT" and VALUE or nil)
end

function init(arguments)
  method, path, first, keys = arguments[1], arguments[2], tonumber(arguments[3]), tonumber(arguments[4])
  number = tonumber(arguments[5])
  warm_up_s, warm_up_requests = tonumber(arguments[6]), 0 -- global, so that done() can read them
  warm_at_s = warm_up_s > 0 and now_s() + warm_up_s
  wrk.headers["Content-Type"] = method == "TXN" and "application/json" or nil
  only_request = keys == 1 and method ~= "CHANGE" and build(0)
  before_series, after_series = (only_request or ""):match("^(.*)SERIES(.*)$")
  wrk.thread.addr = wrk.lookup("127.0.0.1", arguments[6 + thread_number])[1]
end

function request()
  number = number + 1
  if warm_at_s and now_s() < warm_at_s then
    warm_up_requests = warm_up_requests + 1
  else
    warm_at_s = nil
  end
  if before_series then
    return string.format("%s%04x:%024x%s", before_series, number % SERIES, number, after_series)
  end
  return only_request or build(number - 1)
end

function done(summary, latency, requests)
  local failed = summary.errors
  local unanswered = failed.connect + failed.read + failed.write + failed.timeout
  local succeeded, seconds = summary.requests - failed.status, summary.duration / 1e6 - threads[1]:get("warm_up_s")
  for _, thread in ipairs(threads) do
    succeeded = succeeded - thread:get("warm_up_requests")
  end
  io.write(string.format(
    '{"succeeded": %d, "failed": %d, "seconds": %.6f, "p99_ms": %.3f}\n',
    math.max(0, succeeded), failed.status + unanswered, seconds, latency:percentile(99) / 1e3))
end
