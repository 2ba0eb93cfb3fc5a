/** The vector index of a fixture. Its vectors have enough dimensions to get codes. */

export const CODED_SCHEMA = [
  "CREATE TABLE embedding(id INTEGER PRIMARY KEY, at F32_BLOB(64))",
  "CREATE INDEX by_cosine ON embedding(libsql_vector_idx(at))",
];

export const INSERT_CODED = `INSERT INTO embedding(at)
  SELECT vector32(json_group_array(random() % 100))
  FROM generate_series(0, 20 * 64 - 1) GROUP BY value / 64`;

/** Has no row without codes. The integrity check compares the stored codes with this build's. */
export const CODED_QUERY = `SELECT json_array(
    (SELECT group_concat(id) FROM vector_top_k('by_cosine', (SELECT at FROM embedding LIMIT 1), 5)),
    (SELECT * FROM pragma_integrity_check('embedding')))
  FROM sqlite_schema WHERE name = 'by_cosine' AND instr(sql, '/*codes 1*/')`;
