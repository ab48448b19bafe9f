"""One template: its source, the dependencies of its last rendering, and its file."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from typing import Final, NamedTuple, final

from orch.model.errors import OrchError
from orch.model.jobs.task import Template
from orch.model.lang.gotemplate import TemplateError, execute, parse
from orch.model.lang.gotemplate.quoting import to_bytes
from orch.node.fs.confined import EscapesDirectory
from orch.node.templates.data import Sources, TemplateData
from orch.node.templates.dependencies import Dependencies, Round
from orch.node.templates.env_file import EnvFile, EnvFileError, parse_env_file
from orch.node.templates.lookups import Announce, ReadAhead
from orch.node.templates.task_files import TaskFiles

NO_VARIABLES: Final = EnvFile({}, ())
_VOLATILE: Final = re.compile(r"\b(timestamp|sprig_(now|ago|bcrypt|htpasswd|shuffle|rand\w+|uuidv4))\b")


class TemplateFailed(Exception):
    """A template cannot be rendered or written. The message is for a task event and holds no secret."""


class Version(NamedTuple):
    """Digests of the inputs and of the output of a rendering."""

    inputs: str = ""
    output: str = ""


@final
class TemplateFile:
    """A template and the state of its destination file."""

    def __init__(self, template: Template, sources: Sources, owner: Callable[[], tuple[int, int]]) -> None:
        self.template = template
        self.version = Version()
        """What the file was rendered from; empty before the first rendering."""
        self.env = NO_VARIABLES
        self.missing: tuple[str, ...] = ()
        """What the last rendering waited for."""
        self.dependencies = Dependencies(Round())
        self.is_stale = False
        """Whether the file may be out of date although no dependency has changed since the last check."""
        self._sources = sources
        self._owner = owner
        self._files = TaskFiles(sources.environment.directories.task)
        self._source: str | None = template.embedded_tmpl or None

    @property
    def exists(self) -> bool:
        """Whether the destination file exists."""
        return self._files.exists(self._destination())

    def render(self, current: Round, *, force: bool = False) -> bool:
        """Render, and write the file if the output changed or `force` is set; whether it was written.

        Nothing is written while `missing` names data. Raises: TemplateFailed.
        """
        output = self._execute(current)
        if output is None:
            return False
        version = Version(self.dependencies.digest(), _digest(output))
        is_same = version.output == self.version.output or (self.is_stale and version.inputs == self.version.inputs)
        if is_same and not force:
            self.version, self.is_stale = self.version._replace(inputs=version.inputs), False
            return False
        env = self._parse_env(output)
        self.is_stale = True  # until the write has succeeded, so that a full disk is retried
        self._write(output)
        self.version, self.env, self.is_stale = version, env, False
        return True

    def reload_source(self) -> None:
        """Read `source` again at the next rendering, unless the template has overwritten it."""
        path = self._sources.environment.host_path(self.template.source_path, inside=False)[0]
        if not self.template.embedded_tmpl and path != self._destination():
            self._source = None

    def adopt(self, saved: Version | None) -> None:
        """Take over the file that an earlier agent rendered. Without a saved version, the file's content counts."""
        try:
            content = self._files.read(self._destination())
            self.env = self._parse_env(content)
        except OSError, EscapesDirectory, TemplateFailed:
            content = b""
        self.version, self.is_stale = saved or Version(output=_digest(content)), True
        try:
            source = self._text()
            is_comparable = saved is not None or (bool(content) and not _VOLATILE.search(source))
            if "NOMAD_TOKEN" in source and not any("NOMAD_TOKEN" in key for key in self._sources.environment.variables):
                # The token is not stored, so the file stays as it is until the task restarts.
                self.version, self.is_stale = Version(), False
            elif (output := self._execute(Round())) is not None and not (
                is_comparable and self.dependencies.can_change
            ):
                self.version = Version(self.dependencies.digest(), _digest(output))
        except TemplateFailed:
            return  # the next poll reports the error

    def _execute(self, current: Round) -> bytes | None:
        template, source, sources = self.template, self._text(), self._sources

        def preview(known: Round, announce: Announce) -> None:
            execute(tree, TemplateData(sources, Dependencies(known), announce).functions())

        ahead = ReadAhead(current, preview, sources.servers, sources.alloc_id, sources.task)
        self.dependencies = Dependencies(current)
        data = TemplateData(sources, self.dependencies, ahead.announce)
        functions = data.functions()
        try:
            tree = parse(source, functions, left=template.left_delim, right=template.right_delim)
        except TemplateError as error:
            raise TemplateFailed(f"Template failed: syntax error: {error}") from None
        text = ""
        try:
            text = execute(tree, functions, strict=template.err_missing_key)
        except TemplateError as error:
            if not data.missing:  # otherwise the error probably comes from the missing data
                reason = data.safe_message(error)
                raise TemplateFailed(f"Template failed: {reason}") from None
        except OrchError as error:
            data.missing.append(f"the servers ({error})")
        finally:
            self.missing = tuple(data.missing)
        return None if self.missing else to_bytes(text)

    def _text(self) -> str:
        if self._source is None:
            name = self.template.source_path
            path, escapes = self._sources.environment.host_path(name, inside=False)
            try:
                if escapes:
                    raise EscapesDirectory
                self._source = self._files.read(path).decode(errors="surrogateescape")
            except EscapesDirectory:
                raise TemplateFailed(
                    f"Template failed: the source {name} is outside the allocation directory"
                ) from None
            except OSError as error:
                raise TemplateFailed(f"Template failed: cannot read {name}: {_reason(error)}") from None
        return self._source

    def _destination(self) -> str:
        path, escapes = self._sources.environment.host_path(self.template.dest_path, inside=True)
        if escapes:
            raise TemplateFailed(
                f"Template failed: the destination {self.template.dest_path} is outside the allocation directory"
            )
        return path

    def _parse_env(self, output: bytes) -> EnvFile:
        try:
            return parse_env_file(output.decode(errors="surrogateescape")) if self.template.envvars else NO_VARIABLES
        except EnvFileError as error:
            name = self.template.dest_path
            raise TemplateFailed(f'Template failed: the env template "{name}" is malformed: {error}') from None

    def _write(self, output: bytes) -> None:
        template, (uid, gid) = self.template, self._owner()
        uid = uid if template.uid is None or template.uid < 0 else template.uid
        gid = gid if template.gid is None or template.gid < 0 else template.gid
        mode = int(template.perms or "644", 8) & 0o777  # a job must not create a setuid program
        try:
            self._files.write(self._destination(), output, mode, (uid, gid))
        except EscapesDirectory:
            raise TemplateFailed(
                f"Template failed: the destination {template.dest_path} is outside the allocation directory"
            ) from None
        except OSError as error:
            raise TemplateFailed(f"Template failed: cannot write {template.dest_path}: {_reason(error)}") from None


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def _reason(error: OSError) -> str:
    text = error.strerror or ""
    return text[:1].lower() + text[1:]
