"""Warnings from a program's last moments still reach its logger."""


def test_a_record_that_waits_for_a_slow_handler_is_logged(run_python):
    script = """
        import logging, threading, time, quorumlite

        handling, exiting = threading.Event(), threading.Event()

        class Slow(logging.Handler):
            def emit(self, record):
                print(record.getMessage(), flush=True)
                if not handling.is_set():
                    handling.set()
                    exiting.wait()
                    time.sleep(0.1)

        logging.getLogger("quorumlite").addHandler(Slow())
        with quorumlite.open("n") as node:
            for name in "first", "second":
                node.create_database(name)
                node.drop_database(name)
                handling.wait()
        exiting.set()
        """
    done = run_python(script)
    assert 'the database "second" was dropped' in done.stdout, done.stderr
