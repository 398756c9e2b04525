"""Patches the process for a runtime. A program calls patch before it imports anything else."""


def patch(runtime):
    """The runtime is threads, asyncio, gevent or eventlet. The last two leave threads unpatched with the suffix -native-threads."""
    threads = not runtime.endswith("-native-threads")
    if runtime.startswith("gevent"):
        from gevent import monkey

        monkey.patch_all(thread=threads)
    elif runtime.startswith("eventlet"):
        import contextlib
        import io
        import warnings

        warnings.filterwarnings("ignore", "(?s).*[Ee]ventlet")  # it advises against itself, and against fork
        import eventlet

        with contextlib.redirect_stderr(io.StringIO()):  # Even in an empty program, it reports an RLock that it cannot patch.
            eventlet.monkey_patch(all=True, thread=threads)
