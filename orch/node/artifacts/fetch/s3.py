"""S3 and compatible stores: `s3::https://HOST/BUCKET/KEY`, one object or all objects below a prefix.

Credentials come from the first of: the artifact's options, access keys in the environment, a web identity token, a
container role, the EC2 instance role. Without any, requests are unsigned, which public buckets allow.
"""

from __future__ import annotations

import json
import re
import xml.etree.ElementTree as xml
from collections.abc import Callable, Mapping
from datetime import datetime
from pathlib import Path
from typing import Final, final
from urllib.parse import unquote, urlencode, urlsplit

from orch.common.integrations.buckets import Address, Credential, open_bucket, s3_key
from orch.node.artifacts.fetch import buckets
from orch.node.artifacts.fetch.source import FetchFailed, Meter, Source
from orch.node.artifacts.fetch.web import Web

OPTIONS: Final = ("aws_access_key_id", "aws_access_key_secret", "aws_access_token", "aws_profile", "region", "version")
TOKEN_FILES: Final = ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
METADATA_TIMEOUT: Final = 2.0
FORM: Final = {"Content-Type": "application/x-www-form-urlencoded"}

_BUCKET_HOST: Final = re.compile(r"(?P<bucket>.+)\.(?P<rest>s3[.-].*\bamazonaws\.com(\.cn)?)")
_REGION_HOST: Final = re.compile(r"s3[.-](?:dualstack\.)?(?P<region>[a-z0-9-]+)\.amazonaws\.com(\.cn)?")


@final
class S3Getter:
    """Create it outside the sandbox, because it reads token files."""

    options = OPTIONS

    def __init__(self, web: Web, meter: Meter) -> None:
        self._web = web
        self._meter = meter
        self._environment = buckets.take_environment("AWS_")
        self._tokens = {
            name: Path(path).read_text().strip() for name in TOKEN_FILES if (path := self._environment.get(name))
        }

    def download(self, source: Source, file: Path, headers: Mapping[str, str], *, insecure: bool) -> Path:
        """The object as `file`, or a directory. Raises: FetchFailed."""
        parts = urlsplit(source.url)
        key, virtual = unquote(parts.path).lstrip("/"), _BUCKET_HOST.fullmatch(parts.netloc)
        bucket = virtual["bucket"] if virtual else key.partition("/")[0]
        if not bucket:
            raise FetchFailed("the source names no bucket; write s3::https://HOST/BUCKET/KEY")
        named = _REGION_HOST.fullmatch(virtual["rest"] if virtual else parts.netloc)
        default = self._environment.get("AWS_REGION") or self._environment.get("AWS_DEFAULT_REGION") or "us-east-1"
        region = source.options.get("region") or (named["region"] if named else default)
        provider = self._provider(source.options, region)
        first = [found] if (found := provider()) else []
        endpoint = buckets.endpoint_of(source.url)
        has_token = bool(found and found["token"])
        store = open_bucket(
            Address("s3", bucket, endpoint, region, is_virtual_hosted=virtual is not None),
            (lambda: first.pop() if first else provider()) if found else None,
            retries=buckets.RETRY,
            http=buckets.client_options(
                endpoint, headers, insecure=insecure, certificates=self._web.authorities, has_secret_headers=has_token
            ),
        )
        key = key if virtual else key.partition("/")[2]
        return buckets.download(store, key, file, self._meter, source.options.get("version", ""))

    def _provider(self, options: Mapping[str, str], region: str) -> Callable[[], Credential | None]:
        """Where credentials come from. obstore calls the provider again before they expire."""
        env = self._environment.get
        if options.get("aws_access_key_id"):
            return lambda: _credential(*(options.get(name, "") for name in OPTIONS[:3]))
        if options.get("aws_profile"):
            raise FetchFailed(
                "aws_profile is not supported: downloads cannot read the host's files. Set the key options"
            )
        if env("AWS_ACCESS_KEY_ID"):
            names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
            return lambda: _credential(*(env(name, "") for name in names))
        if env("AWS_ROLE_ARN") and TOKEN_FILES[0] in self._tokens:
            return lambda: self._web_identity(region)
        if not env("AWS_EC2_METADATA_SERVICE_ENDPOINT"):  # the node may not contact metadata services
            return lambda: None
        return self._container_role if env("AWS_CONTAINER_CREDENTIALS_FULL_URI") else self._instance_role

    def _web_identity(self, region: str) -> Credential:
        env = self._environment
        if not re.fullmatch(r"[a-z0-9-]+", region):  # the job chooses the region, and must not choose the host
            raise FetchFailed("the option region is not an AWS region")
        form = {
            "Action": "AssumeRoleWithWebIdentity",
            "Version": "2011-06-15",
            "RoleArn": env["AWS_ROLE_ARN"],
            "RoleSessionName": env.get("AWS_ROLE_SESSION_NAME", "orch-artifact"),
            "WebIdentityToken": self._tokens[TOKEN_FILES[0]],
        }
        url = env.get("AWS_ENDPOINT_URL_STS") or f"https://sts.{region}.amazonaws.com"
        try:
            response = xml.fromstring(self._web.text(url, FORM, method="POST", body=urlencode(form)))
            names = ("AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration")
            return _credential(*(response.findtext(f".//{{*}}{name}") or "" for name in names))
        except (FetchFailed, xml.ParseError) as error:
            raise FetchFailed(f"cannot assume AWS_ROLE_ARN with the web identity token: {error}") from None

    def _container_role(self) -> Credential:
        token = self._tokens.get(TOKEN_FILES[1]) or self._environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN")
        url = self._environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"]
        try:
            return _from_json(self._web.text(url, {"Authorization": token} if token else {}, probe=METADATA_TIMEOUT))
        except (FetchFailed, ValueError, LookupError) as error:
            raise FetchFailed(f"cannot get the credentials of the container role: {error}") from None

    def _instance_role(self) -> Credential | None:
        """None if the instance has no role."""
        base = self._environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"].rstrip("/")

        def request(path: str, method: str, headers: Mapping[str, str]) -> str:
            return self._web.text(f"{base}/latest/{path}", headers, method=method, probe=METADATA_TIMEOUT)

        try:
            token = request("api/token", "PUT", {"X-aws-ec2-metadata-token-ttl-seconds": "60"})
            headers = {"X-aws-ec2-metadata-token": token}
            role = request("meta-data/iam/security-credentials/", "GET", headers).split()[0]
            return _from_json(request(f"meta-data/iam/security-credentials/{role}", "GET", headers))
        except FetchFailed, ValueError, LookupError:
            return None


def _from_json(text: str) -> Credential:
    found = json.loads(text)
    return _credential(found["AccessKeyId"], found["SecretAccessKey"], found["Token"], found.get("Expiration", ""))


def _credential(key_id: str, secret: str, token: str, expires: str = "") -> Credential:
    expires_at = datetime.fromisoformat(expires) if expires else None
    return {**s3_key(key_id, secret, token), "expires_at": expires_at}
