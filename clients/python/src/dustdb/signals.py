"""Tells a signal handler's exception from the network's, which may have the same class."""

import itertools
import traceback


def raise_if_from_signal(error: BaseException) -> None:
    """Python calls a handler with the frame that it interrupts, which precedes its own."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for interrupted, handler in itertools.pairwise(frames):
        for value in list(handler.f_locals.values()):
            if any(each is interrupted for each in (value if type(value) is tuple else [value])):
                raise error
