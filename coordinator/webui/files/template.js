// The parser for the markup of templates. It reads only the literal parts of a template, so no value can become markup.
//
// The syntax is a strict subset of HTML: every element but a void element has an end tag, and there are no comments and no
// character references. A value may stand between tags, as an attribute value, or inside a quoted attribute value.

/** @typedef {string | number} Piece Literal text, or the index of a value. */
/** @typedef {{ name: string, pieces: Piece[] }} Attribute */
/** @typedef {{ tag: string, attributes: Attribute[], children: Markup[] }} Tag */
/** @typedef {Piece | Tag} Markup */

const voidElements = new Set(['br', 'hr', 'img', 'input']);

/** Elements and attributes whose text the browser would run or parse. */
const unsafeElement = /^(script|style)$/i;
const unsafeAttribute = /^(on|srcdoc$|\.(?!checked$|selected$))/i;

// While a template is parsed, the index of each value stands between two of these brackets.
const placeholder = /⟦(\d+)⟧/;
const token = /<\/(?<end>\w+)>|<(?<start>\w+)(?<attributes>(?:"[^"]*"|[^<>"])*)>|(?<text>[^<]+)|</g;
const attribute = /\s+([@?.]?[a-z][\w-]*)(?:="([^"]*)"|=(⟦\d+⟧))?/gi;

/**
 * @param {string} text
 * @returns {Piece[]}
 */
function splitPieces(text) {
  return text.split(placeholder).map((piece, i) => (i % 2 ? Number(piece) : piece)).filter((piece) => piece !== '');
}

/**
 * @param {string} tag
 * @param {string} source the text between the tag name and the closing bracket
 * @returns {Tag}
 */
function parseStartTag(tag, source) {
  if (unsafeElement.test(tag)) throw new SyntaxError(`template: <${tag}> is not allowed`);
  if (source.replace(attribute, '').trim()) throw new SyntaxError(`template: invalid attributes in <${tag}${source}>`);
  const attributes = [...source.matchAll(attribute)].map(([, name, quoted, bare]) => {
    if (unsafeAttribute.test(name)) throw new SyntaxError(`template: attribute ${name} is not allowed`);
    return { name, pieces: splitPieces(quoted ?? bare ?? '') };
  });
  return { tag, attributes, children: [] };
}

/**
 * Parses the literal parts of a template. It throws a SyntaxError if the markup is invalid or unsafe.
 * @param {readonly string[]} literals
 * @returns {Markup[]}
 */
export function parse(literals) {
  /** @type {Tag} */
  const root = { tag: '', attributes: [], children: [] };
  const open = [root];
  const source = literals.reduce((joined, literal, i) => `${joined}⟦${i - 1}⟧${literal}`);
  for (const match of source.matchAll(token)) {
    const { end, start, attributes, text } = match.groups ?? {};
    const parent = open[open.length - 1];
    if (text) {
      parent.children.push(...splitPieces(text));
    } else if (start) {
      const element = parseStartTag(start, attributes);
      parent.children.push(element);
      if (!voidElements.has(start)) open.push(element);
    } else if (end === parent.tag) {
      open.pop();
    } else {
      throw new SyntaxError(`template: unexpected ${source.slice(match.index, match.index + 30)}`);
    }
  }
  if (open.length > 1) throw new SyntaxError(`template: <${open[open.length - 1].tag}> has no end tag`);
  return root.children;
}
