// Whether a batch job was garbage-collected, so that only history has it.
import { useApi } from "../lib/api.js";
import { useRef } from "../lib/html.js";

/**
 * Whether only history has the job; undefined while that loads. Only a finished job is looked up.
 * A job that finishes on the screen counts as current meanwhile, so that its page keeps what the user has opened.
 */
export function useIsCollected(id, namespace, isFinished) {
  const past = useApi(isFinished && "history/jobs", { prefix: id, namespace });
  const seenUnfinished = useRef();
  if (!isFinished) seenUnfinished.current = id;
  if (!isFinished || past.error) return false;
  return past.data?.some((one) => one.ID === id) ?? (seenUnfinished.current === id ? false : undefined);
}
