// The difference between two texts, line by line.

const CONTEXT = 2;
const MAX_CELLS = 1e6; // larger changes are shown as one removal and one addition

/** `[type, line]` for each line, by the longest common subsequence. The type is `Added`, `Deleted` or `None`. */
function aligned(before, after) {
  const marked = (type, lines) => lines.map((line) => [type, line]);
  if (before.length * after.length > MAX_CELLS) return [...marked("Deleted", before), ...marked("Added", after)];
  const common = Array.from({ length: before.length + 1 }, () => new Uint32Array(after.length + 1));
  for (let row = before.length - 1; row >= 0; row--) {
    for (let column = after.length - 1; column >= 0; column--) {
      const skipping = Math.max(common[row + 1][column], common[row][column + 1]);
      common[row][column] = before[row] === after[column] ? common[row + 1][column + 1] + 1 : skipping;
    }
  }
  const found = [];
  let [row, column] = [0, 0];
  while (row < before.length && column < after.length) {
    if (before[row] === after[column]) {
      found.push(["None", before[row++]]);
      column++;
    } else if (common[row + 1][column] >= common[row][column + 1]) found.push(["Deleted", before[row++]]);
    else found.push(["Added", after[column++]]);
  }
  return [...found, ...marked("Deleted", before.slice(row)), ...marked("Added", after.slice(column))];
}

/** The changed lines with their context. One line stands for each stretch of unchanged lines that is left out. */
export function changedLines(before, after) {
  const all = aligned(...[before, after].map((text) => (text ? text.split("\n") : [])));
  const shown = [];
  let skipped = 0;
  const markSkipped = () => {
    if (skipped) shown.push(["None", `… ${skipped} unchanged ${skipped === 1 ? "line" : "lines"}`]);
    skipped = 0;
  };
  all.forEach((line, at) => {
    if (all.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).every(([type]) => type === "None")) skipped++;
    else {
      markSkipped();
      shown.push(line);
    }
  });
  markSkipped();
  return shown;
}
