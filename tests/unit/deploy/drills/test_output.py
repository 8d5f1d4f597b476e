"""Which line of an application's output a drill shows beside the work that has stopped."""

import pytest

from trivet_deploy.drills.output import find_errors, likely_error, message_of
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import CommandRecord, Line, Recording

# The line to show begins with an arrow.
TRACES = {
    "python": """Exception in thread Thread-1 (poll):
Traceback (most recent call last):
  File "connection.py", line 3, in connect
ConnectionRefusedError: [Errno 111] Connection refused

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "app.py", line 9, in poll
job 7 is done
    raise ConnectionError(text)
=>redis.exceptions.ConnectionError: Error 111""",
    "python, any class": 'Traceback (most recent call last):\n  File "app.py", line 9\n=>queue.Empty',
    "python, logged": """Worker 8c97: found an unhandled exception, quitting...
Traceback (most recent call last):
  File "worker.py", line 9, in work
=>redis.exceptions.ResponseError: UNBLOCKED force unblock""",
    "ruby": """#<Thread:0x01 app.rb:4 run> terminated with exception (report_on_exception is true):
=>client.rb:3:in `io': Connection lost (ECONNRESET) (Redis::ConnectionError)
        from app.rb:5:in `block in <main>'""",
    "java": """=>Exception in thread "poller" JedisConnectionException: Unexpected end of stream.
        at App.poll(App.java:9)
Caused by: java.net.SocketException: Connection reset""",
    "node": "    throw er;\n    ^\n\n=>Error: Socket closed unexpectedly\n    at poll (app.js:9:1)",
    "go": "=>panic: EOF\n\ngoroutine 7 [running]:\nmain.poll()\n        app.go:9 +0x1d",
    "php": "=>PHP Fatal error:  Uncaught RedisException: read error in app.php:9\nStack trace:\n#0 {main}",
}


def shown(text, since_s=5, activity=""):
    error = likely_error(find_errors([Line(5, each) for each in text.split("\n")]), since_s, activity)
    return error and error.text


@pytest.mark.parametrize("language", TRACES)
def test_a_crash_counts_for_more_than_the_errors_of_the_survivors(language):
    before, after = TRACES[language].split("=>")
    assert shown(f"health check failed\nretrying\n{before}{after}\nhealth check failed") == after.split("\n")[0]


def test_each_activity_gets_its_own_error():
    text = "Error: first\n  at blpop (app.js:1)\nError: second\n  at zadd (app.js:2)"
    assert [shown(text, 5, each) for each in ("ZADD due", "BLPOP jobs")] == ["Error: second", "Error: first"]


def test_a_lasting_error_counts_for_more_than_the_first_one():
    assert shown("8:01 error: EOF\n8:02 error: READONLY\n8:03 error: READONLY") == "8:02 error: READONLY"


def test_the_error_that_stops_a_worker_counts_for_more_than_those_that_it_survived():
    trace = 'Traceback (most recent call last):\n  File "app.py", line 9\n'
    survived = f"ERROR cannot fetch\n{trace}ConnectionError: refused\n"
    assert shown(f"{survived * 3}CRITICAL stopping\n{trace}GroupError: gone") == "GroupError: gone"


def test_nothing_else_is_blamed():
    assert shown("Error: long before the fault", since_s=9) is None
    assert shown("7 jobs, 0 errors\napp.rb:3:in `sleep': SIGTERM (SignalException)") is None


async def test_a_crash_survives_in_the_middle_of_a_long_output():
    recorder, run = Recorder(Recording("kill-primary", "processes", 1, [])), CommandRecord("app")
    noise = [f"request {number} failed" for number in range(3100)]
    lines = [*noise, *TRACES["python"].replace("=>", "").split("\n"), *noise]
    for line in lines:
        recorder.add_line(run, line)
    assert likely_error(find_errors(run.output)).text == "redis.exceptions.ConnectionError: Error 111"
    assert len(run.output) == len(lines) - run.omitted_lines < 2100


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"level":"error","time":1,"msg":"READONLY \\"no\\""}', 'READONLY "no"'),
        ('{"level":50,"message":"job failed","err":{"message":"EPIPE","stack":"cut he', "job failed: EPIPE"),
        ('{"level":"error","code":5}', '{"level":"error","code":5}'),
        ('error in the reply {"msg":"tea"}', 'error in the reply {"msg":"tea"}'),
    ],
)
def test_a_json_log_shows_its_messages(text, message):
    assert message_of(Line(0, text)) == message
