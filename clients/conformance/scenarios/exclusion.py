"""Rule 1: never two inside."""

from .registry import Reach, scenario
from .steps import calls, is_free


@scenario()
def one_object_shared_by_workers(trial):
    server = trial.server()
    result = trial.driver(server).send("contend", key="k", workers=6, rounds=10)
    assert (result.field("entered"), result.field("most_inside")) == (60, 1), result.answer()
    assert is_free(server, "k")


def refuses_reply_of(trial, command):
    server = trial.server("--rename-command", command, "LOCK.ACQUIRE", modules=())
    request = trial.driver(server).acquire("k", wait=5000)
    assert request.error() == "other", request.answer()
    assert calls(server, command) > 0


@scenario(reach=Reach.PACKAGES)
def a_status_is_no_token(trial):
    refuses_reply_of(trial, "HMSET")


@scenario(reach=Reach.PACKAGES)
def an_array_is_no_token(trial):
    refuses_reply_of(trial, "MGET")
