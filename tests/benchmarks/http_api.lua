-- The wrk script of http_api.py. It sends the lines of a file in turn as request bodies, and counts
-- the responses that contain the expected text. Arguments: the file and that text.

local requests, position, expected = {}, 0, nil
local worker

function setup(thread)
  assert(not worker, "use one thread")
  worker = thread
end

function init(arguments)
  for body in io.lines(arguments[1]) do
    table.insert(requests, wrk.format("POST", nil, nil, body))
  end
  expected = arguments[2]
  -- These are global so that `done` can read them.
  correct, incorrect = 0, 0
end

function request()
  position = position % #requests + 1
  return requests[position]
end

function response(status, _, body)
  if status == 200 and body:find(expected, 1, true) and not body:find('"error"', 1, true) then
    correct = correct + 1
  else
    incorrect = incorrect + 1
    if incorrect == 1 then
      io.stderr:write(("unexpected response: %d %s\n"):format(status, body))
    end
  end
end

-- Prints the correct responses, the failures, and the duration and 99th percentile in microseconds.
function done(summary, latency)
  local errors = summary.errors
  local failed = worker:get("incorrect") + errors.connect + errors.read + errors.write + errors.timeout
  print(worker:get("correct"), failed, summary.duration, latency:percentile(99))
end
