"""Generated from the routes by `python -m scripts.generate`; do not edit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from orch.sdk.client.request import Options, Request, at

if TYPE_CHECKING:
    from orch.model import responses


def put_blob(name: str, body: object, /, *, job: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", at("blob", name), {"job": job, **options}, body=body)


def delete_blobs(
    *, job: str | None = None, release: str | None = None, call_key: str | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("DELETE", "/v1/blobs", {"job": job, "release": release, "call_key": call_key, **options})


def get_data(*, job: str | None = None, **options: Unpack[Options]) -> Request[list[responses.DataInfo]]:
    return Request("GET", "/v1/data", {"job": job, **options}, kind="DataInfo")


def get_data_deletion(ref: str, /, **options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", at("data", "deletion", ref), options)


def get_data_inputs(*, job: str | None = None, **options: Unpack[Options]) -> Request[list[responses.InputInfo]]:
    return Request("GET", "/v1/data/inputs", {"job": job, **options}, kind="InputInfo")


def delete_data_name(
    ref: str, /, *, all: bool | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request("DELETE", at("data", "name", ref), {"all": all, **options}, kind="WriteResponse")


def get_data_name(ref: str, /, **options: Unpack[Options]) -> Request[responses.DataInfo]:
    return Request("GET", at("data", "name", ref), options, kind="DataInfo")


def put_data_name(ref: str, body: object, /, **options: Unpack[Options]) -> Request[responses.DataVersionInfo]:
    return Request("PUT", at("data", "name", ref), options, kind="DataVersionInfo", body=body)


def put_data_note(ref: str, body: object, /, **options: Unpack[Options]) -> Request[responses.WriteResponse]:
    return Request("PUT", at("data", "note", ref), options, kind="WriteResponse", body=body)


def delete_data_share(
    ref: str, /, *, reader: str | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request("DELETE", at("data", "share", ref), {"reader": reader, **options}, kind="WriteResponse")


def put_data_share(
    ref: str, /, *, reader: str | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request("PUT", at("data", "share", ref), {"reader": reader, **options}, kind="WriteResponse")


def delete_data_tag(
    ref: str, /, *, tag: str | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request("DELETE", at("data", "tag", ref), {"tag": tag, **options}, kind="WriteResponse")


def put_data_tag(
    ref: str, /, *, tag: str | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request("PUT", at("data", "tag", ref), {"tag": tag, **options}, kind="WriteResponse")


def get_history_health(**options: Unpack[Options]) -> Request[responses.HistoryHealth]:
    return Request("GET", "/v1/history/health", options, kind="HistoryHealth")


def get_history_jobs(**options: Unpack[Options]) -> Request[list[responses.CollectedJob]]:
    return Request("GET", "/v1/history/jobs", options, kind="CollectedJob")


def get_run_data_health(**options: Unpack[Options]) -> Request[responses.RunDataHealth]:
    return Request("GET", "/v1/run-data/health", options, kind="RunDataHealth")
