/** References that no foreign key declares. The reference is what a join shows on plain SQLite. */
import { deepStrictEqual, match, notDeepStrictEqual, throws } from "node:assert/strict";
import { pinnedOnly } from "../../../src/sqlite/testing/fixtures.ts";
import { contentOf, LocalDatabase } from "./local_undo.ts";
import { plainContent } from "./plain_sqlite.ts";

const KEYED = "(id INTEGER PRIMARY KEY, title)";

/** The parent table, and the child's column. */
const SCHEMAS = [
  ["songs(title)", "song_id"],
  ["songs(title)", "song_id TEXT"],
  ["songs(title TEXT PRIMARY KEY)", "song_id INT"],
  ["songs(id TEXT UNIQUE, title)", "song_rowid"],
  ["Song(title)", "SongID"],
  ["song(title)", "songid"],
  ...["song", "id_song", "idSong", "song_fk", "fk_song", "fk_song_id", "song_ref", "song_no"]
    .flatMap((column) => [["songs(title)", column], [`songs${KEYED}`, column]]),
  ["songs(title)", "last_played_song_id"],
  [`songs${KEYED}`, "favoriteSongId"],
  [`tbl_songs${KEYED}`, "song_id"],
  ["music_song(title)", "song_id"],
  ["playlist_entries(title)", "playlistEntryId"],
  ["people(title)", "person_id"],
  [`shelves${KEYED}`, "shelf_id"],
  ["songs(sid INTEGER PRIMARY KEY, title)", "sid"],
] as const;

/** Two songs with a favorite each, their deletion, and the later insert. */
function writesOf(parent: string, column: string): [string, string, string] {
  const [table] = parent.split("(");
  return [
    `CREATE TABLE ${parent}; CREATE TABLE favorites(${column}, title);
    INSERT INTO ${table}(title) VALUES('a'), ('b'); INSERT INTO favorites SELECT rowid, title FROM ${table};`,
    `DELETE FROM favorites; DELETE FROM ${table};`,
    `INSERT INTO ${table}(title) VALUES('new');`,
  ];
}

for (const [parent, column] of SCHEMAS) {
  Deno.test(pinnedOnly(`A reused id is a conflict: ${column} beside ${parent}`), () => {
    const [writes, [table]] = [writesOf(parent, column), parent.split("(")];
    using database = new LocalDatabase(writes.slice(0, 2));
    const [early, skipping] = [database.plan(2), database.plan(2, { skipsLate: true })];
    database.write(writes[2]);
    throws(() => database.write(early.script), /constraint failed/);
    const { script, conflicts, skipped } = database.plan(2);
    throws(() => database.write(skipped), /constraint failed/);
    match(skipped, /Current: .*title = 'new'/);
    deepStrictEqual(conflicts, [
      `${table}: its key is in use again`,
      "favorites: its parent has a conflict",
    ]);
    const rest = `DELETE FROM favorites WHERE title = 'a'; DELETE FROM ${table} WHERE title = 'a';
      INSERT INTO ${table}(rowid, title) VALUES(1, 'new')`;
    using other = new LocalDatabase(writes);
    for (const [each, sql] of [[database, script], [other, skipping.script]] as const) {
      each.write(sql);
      deepStrictEqual(contentOf(each.rows), plainContent([writes[0], rest]));
      const pairs = `SELECT f.title, p.title FROM favorites f JOIN ${table} p ON p.rowid = f.${
        column.split(" ")[0]
      }`;
      deepStrictEqual(each.rows(pairs), [["b", "b"]]);
    }
  });
}

const [SONGS, DELETE_ALL, ADD] = writesOf("songs(title)", "song_id");
const DELETE_LAST = "DELETE FROM songs WHERE title = 'b';";

/** The writes, of which the second is bad, and the conflicts. */
const CASES: Record<string, readonly [readonly string[], readonly string[]]> = {
  "only the child was deleted": [
    [SONGS, "DELETE FROM favorites", DELETE_LAST + ADD],
    ["favorites: its parent in songs is another row now"],
  ],
  "only the parent was deleted": [[SONGS, DELETE_LAST, ADD], ["songs: its key is in use again"]],
  "a VACUUM has given the rowid to another row": [
    [SONGS, "DELETE FROM songs WHERE rowid = 1; DELETE FROM favorites WHERE song_id = 1", "VACUUM"],
    ["songs: its key is in use again", "favorites: its parent has a conflict"],
  ],
  "a column of a table without a key": [
    [
      `CREATE TABLE songs(id, title); CREATE TABLE favorites(song_id);
    INSERT INTO songs VALUES(7, 'a'); INSERT INTO favorites VALUES(7)`,
      "DELETE FROM favorites",
      "DELETE FROM songs; INSERT INTO songs VALUES(7, 'new')",
    ],
    ["favorites: its parent in songs is another row now"],
  ],
  "a parent in the same table": [
    [
      "CREATE TABLE pages(title, parent_id); INSERT INTO pages VALUES('a', NULL), ('b', 1)",
      "DELETE FROM pages",
      "INSERT INTO pages VALUES('new', NULL)",
    ],
    ["pages: its key is in use again", "pages: its parent has a conflict"],
  ],
  ...Object.fromEntries(
    [["user_id", ""], ["author_id", ", if posts.author_id refers to users"]].map((
      [column, doubt],
    ) => [
      `a later row has a wrongly inserted parent as its ${column}`,
      [
        [
          `CREATE TABLE users(id INTEGER PRIMARY KEY); CREATE TABLE posts(${column}); INSERT INTO users VALUES(1)`,
          "INSERT INTO users VALUES(2)",
          "INSERT INTO posts VALUES(2)",
        ],
        [`users: a row of posts refers to it${doubt}`],
      ],
    ]),
  ),
  "a queue reuses one of the ids": [
    [
      `CREATE TABLE users(id INTEGER PRIMARY KEY); CREATE TABLE posts(author_id); CREATE TABLE job(id INTEGER PRIMARY KEY, task);
    INSERT INTO users VALUES(1), (3); INSERT INTO posts VALUES(1), (3); INSERT INTO job VALUES(1, 'a')`,
      "DELETE FROM posts",
      "DELETE FROM job; INSERT INTO job VALUES(1, 'b')",
    ],
    [],
  ],
  "no rowid is taken": [[SONGS, DELETE_ALL], []],
  "the bad write itself has taken the rowid": [[SONGS, DELETE_ALL + ADD], []],
  "no row refers to the rowid": [
    [`${SONGS} DELETE FROM favorites WHERE song_id = 1`, DELETE_ALL, ADD],
    [],
  ],
  "the ids are texts": [
    [
      `CREATE TABLE songs(id TEXT PRIMARY KEY); CREATE TABLE favorites(song_id);
    INSERT INTO songs VALUES('1'); INSERT INTO favorites VALUES(1)`,
      DELETE_ALL,
      "INSERT INTO songs VALUES('new')",
    ],
    [],
  ],
  "a table's own ids and numbers": [
    [
      `CREATE TABLE songs(song_id, title); CREATE TABLE orders(id INTEGER PRIMARY KEY, order_no);
    CREATE TABLE items(order_no); INSERT INTO songs VALUES(1, 'a'); INSERT INTO items VALUES(2);
    INSERT INTO orders VALUES(1, 2)`,
      "DELETE FROM songs; DELETE FROM items; DELETE FROM orders",
      "INSERT INTO songs VALUES(2, 'new'); INSERT INTO orders VALUES(2, 3)",
    ],
    [],
  ],
  "the names only look alike": [
    [
      `CREATE TABLE songs(title); CREATE TABLE favorites(song_count, singer_id);
    CREATE TABLE singers(name);
    INSERT INTO songs VALUES('a'); INSERT INTO favorites VALUES(1, 1)`,
      DELETE_ALL,
      ADD,
    ],
    [],
  ],
};

for (const [name, [writes, expected]] of Object.entries(CASES)) {
  Deno.test(pinnedOnly(`An undo with an undeclared reference: ${name}`), () => {
    using database = new LocalDatabase(writes);
    const { script, conflicts } = database.plan(2);
    deepStrictEqual(conflicts.toSorted(), expected.toSorted());
    database.write(script);
    const compare = expected.length === 0 ? deepStrictEqual : notDeepStrictEqual;
    compare(contentOf(database.rows), plainContent(writes.toSpliced(1, 1)));
  });
}

const NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40)";

/** The parent's name and key, the child's column, and its value in the post `i`. The last parent is 40. */
const UNNAMED = [
  ...[
    "author_id",
    "authorId",
    "autor_id TEXT",
    "uid",
    "created_by",
    "assigned_to",
    "owner",
    "recipient",
  ]
    .map((column) => ["users", "id INTEGER", column, "iif(i % 2, 39, 40)"]),
  ["teams", "id INTEGER", "holder_id", "iif(i % 2, 39, 40)"],
  ["teams", "id INTEGER", "x", "i"],
  ["teams", "id INT", "x", "i"],
  ["logins", "id TEXT", "x", "iif(i % 2, 'u39', 'u40')"],
];

for (const [table, key, column, value] of UNNAMED) {
  Deno.test(
    pinnedOnly(`A reused id is a conflict: ${column} with the values of ${table}(${key})`),
    () => {
      const [name, prefix] = [column?.split(" ")[0], key === "id TEXT" ? "'u' ||" : ""];
      const schema =
        `CREATE TABLE ${table}(${key} PRIMARY KEY, name); CREATE TABLE posts(id INTEGER PRIMARY KEY, ${column});
      ${NUMBERS} INSERT INTO ${table} SELECT ${prefix} i, 'old' FROM n;
      ${NUMBERS} INSERT INTO posts SELECT i, ${value} FROM n;`;
      const [leave, join] = [
        `DELETE FROM ${table} WHERE id = ${prefix} 40;`,
        `INSERT INTO ${table} VALUES(${prefix} 40, 'new');`,
      ];
      const others = `DELETE FROM posts WHERE ${name} = ${prefix} 40;`;
      for (
        const [bad, later] of [
          ["DELETE FROM posts", leave + join],
          [`DELETE FROM posts; ${leave}`, join],
        ]
      ) {
        using database = new LocalDatabase([schema, `${bad}`, `${later}`]);
        const { script, conflicts } = database.plan(2);
        match(
          conflicts.join(),
          new RegExp(`posts: its parent .*, if posts.${name} refers to ${table}`),
        );
        database.write(script);
        deepStrictEqual(contentOf(database.rows), plainContent([schema, others, leave, join]));
      }
    },
  );
}

Deno.test(pinnedOnly("Numbers that are ids of a table only by chance are no references"), () => {
  const schema =
    `CREATE TABLE users(id INTEGER PRIMARY KEY); CREATE TABLE jobs(id INTEGER PRIMARY KEY);
    CREATE TABLE posts(id INTEGER PRIMARY KEY, author_id, quantity, tier DEFAULT 1);
    INSERT INTO users VALUES(1), (2), (3); ${NUMBERS} INSERT INTO jobs SELECT i FROM n;
    ${NUMBERS} INSERT INTO posts SELECT i, 1 + i % 2, 1 + i % 3, 3 FROM n;`;
  const later =
    "DELETE FROM jobs; INSERT INTO jobs VALUES(NULL); DELETE FROM users WHERE id = 3; INSERT INTO users VALUES(NULL);";
  using database = new LocalDatabase([schema, "DELETE FROM posts", later]);
  database.write(database.plan(2).script);
  deepStrictEqual(contentOf(database.rows), plainContent([schema, later]));
  using own = new LocalDatabase([schema, "DELETE FROM posts", "INSERT INTO posts(id) VALUES(1)"]);
  deepStrictEqual(own.plan(2).conflicts, ["posts: its key is in use again"]);
});

Deno.test(
  pinnedOnly("A parent gets its own rowid back from a row that the bad write has added"),
  () => {
    using database = new LocalDatabase([SONGS, DELETE_ALL + ADD]);
    database.write(database.plan(2).script);
    deepStrictEqual(database.rows("SELECT rowid, title FROM songs"), [[1, "a"], [2, "b"]]);
  },
);
