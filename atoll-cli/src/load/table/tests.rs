use std::io::{self, Cursor, Read};

use crate::load::args::{Quoting, TableOptions};
use crate::load::form::{Expected, recognize};
use crate::load::line::tests::transcript;

const OTHER_CASE: &str = "line …is used as the header, although it has ID instead of id";

/// The notes about a file, then its records, or the reason why it is refused.
fn read(input: impl Read + 'static, key: &str, table: TableOptions) -> Vec<String> {
    match recognize(input, Expected { bytes_max: 999, encoding: None, column: Some(key), table }) {
        Ok(mut opened) => [opened.notes, transcript(opened.records.as_mut())].concat(),
        Err(error) => vec![error.to_string()],
    }
}

/// Checks each file with every kind of line end. The expected lines are written without quotes,
/// with `~` for a line end, and with `…` for any text.
#[track_caller]
fn check(table: TableOptions, cases: &[(&str, &[&str])]) {
    let matches = |(line, pattern): (&String, &&str)| {
        let parts: Vec<_> = pattern.split('…').collect();
        let is_exact = parts.len() > 1 || line == pattern;
        is_exact && line.starts_with(parts[0]) && parts.iter().all(|part| line.contains(part))
    };
    for (text, expected) in cases {
        for end in ["\n", "\r\n", "\r"] {
            let found = read(Cursor::new(text.replace('\n', end)), "id", table);
            let plain = |line: &String| {
                let line = line.replace(&end.escape_default().to_string(), "~");
                line.replace("\\\"", "'").replace('"', "")
            };
            let found: Vec<_> = found.iter().map(plain).collect();
            let is_right =
                found.len() == expected.len() && found.iter().zip(*expected).all(matches);
            assert!(is_right, "{text:?} with {end:?}: {found:#?}");
        }
    }
}

fn plain() -> TableOptions {
    TableOptions::default()
}

#[test]
fn a_row_has_the_number_of_its_first_line() {
    let text = "Title\n\nid,v\n1,\"a\nb\"\n\n,\nid,v\n2,\n";
    let expected = [
        "the header is in line 3…",
        "4 {id:1,v:a~b}",
        "7 blank",
        "8 header HeaderSkipped",
        "9 {id:2,v:}",
    ];
    check(plain(), &[(text, &expected), ("\n\nid\n1", &["4 {id:1}"])]);
}

#[test]
fn odd_headers_name_fields() {
    check(
        plain(),
        &[
            ("id\n007", &["2 {id:007}"]),
            ("id, v\n1, a b", &["2 {id:1,v:a b} Trimmed"]),
            ("id,v\n1, a ", &["2 {id:1,v: a }"]),
            (",id,,\n0,1,,", &["2 {column 1:0,id:1}"]),
            ("id;a,b,c\n1;2,5", &["2 {id:1,a,b,c:2,5}"]),
            ("id\nv;id\n5\";1", &["the header is in line 2…", "3 {v:5',id:1}"]),
            ("id,\"a\nb\"\n1,2", &["3 {id:1,a~b:2}"]),
            ("id,,column 2\n1,a,b", &["2 {id:1,column 2_:a,column 2:b}"]),
        ],
    );
}

#[test]
fn columns_with_the_same_name_are_all_kept() {
    let expected = ["the header repeats…[tag (column 3)]", "2 {id:1,tag:a,tag (column 3):b}"];
    check(plain(), &[("id,tag,tag\n1,a,b", &expected)]);
    let given = TableOptions { header_line: Some(1), ..plain() };
    let found = read(Cursor::new("id,id\n1,2"), "id (column 2)", given);
    assert_eq!(found[1], r#"2 {"id":"1","id (column 2)":"2"}"#);
}

#[test]
fn a_last_column_without_a_name_is_kept_where_it_has_text() {
    check(
        plain(),
        &[
            (
                "id,v,\n1,a,\n2,b,c\n3,d",
                &["2 {id:1,v:a}", "3 {id:2,v:b,column 3:c} UnnamedColumn", "4 {id:3,v:d}"],
            ),
            ("id,v,\n1,a,b,", &["2 has 4 cells, the header has 3…"]),
        ],
    );
}

#[test]
fn rows_of_another_length_are_reported() {
    check(
        plain(),
        &[
            ("id,v\n1,a,b", &["2 has 3 cells, the header has 2…"]),
            ("id,v\n1,a,", &["2 {id:1,v:a} ExtraCells"]),
            ("id,v,w\n1,a", &["2 has 2 of the header's 3 cells…--pad-rows"]),
        ],
    );
    let padded = TableOptions { pad_rows: true, ..plain() };
    check(padded, &[("id,v,w\n1\n2,a,b,c", &["2 {id:1,v:,w:} Padded", "3 has 4 cells…"])]);
}

#[test]
fn a_stray_quote_is_refused_with_all_lines_that_it_takes() {
    check(
        plain(),
        &[
            ("id,v\n1,\"a\n2,b\n", &["2 a quote is not closed…--quoting none…up to 3)"]),
            ("id,v\n1,\"a\n2,\"b\"\n3,c", &["2 a quote is not closed…up to 3)", "4 {id:3,v:c}"]),
            ("id\tv\n1\t\"Big\" Ben", &["2 a quote is not closed…"]),
            ("id, v\n1, \"a\"", &["2 whitespace precedes a quote…"]),
            ("id,\"v\n1,a\n2,b\n", &["the header in line 1: a quote is not closed…"]),
            ("\"Title\nid,v\n1,a\n", &["a quote in line 1 is not closed…--header-line"]),
        ],
    );
}

#[test]
fn rows_do_not_vanish_between_two_quotes() {
    let tsv = "id\tv\tw\n1\t\"a\tx\n2\tb\ty\n3\t7\"\tz\n";
    let csv = tsv.replace('\t', ",");
    check(
        plain(),
        &[
            (tsv, &["2 quotes enclose…--quoting none…--quoting csv…up to 4)"]),
            ("id\n\"a\nb\"", &["2 {id:a~b} EnclosedRows"]),
            (&csv, &["2 {id:1,v:a,x~2,b,y~3,7,w:z} EnclosedRows"]),
            ("id\tv\tw\n1\t\"a\n2\t7\"\tz", &["2 {…} EnclosedRows"]),
            ("id\t\"v\n1\t7\"\n2\tb", &["the header in line 1: quotes enclose…"]),
            ("id,\"v\n1,7\"\n2,b", &["line 1: quotes enclose…", "3 {id:2,v~1,7:b}"]),
            ("id\tv\n1\t\"a\n\tb\"", &["2 {id:1,v:a~\\tb}"]),
            ("id,v,w\n1,\"a\nb, c\",d", &["2 {id:1,v:a~b, c,w:d}"]),
        ],
    );
    let rows = ["2 {id:1,v:'a,w:x}", "3 {id:2,v:b,w:y}", "4 {id:3,v:7',w:z}"];
    check(TableOptions { quoting: Some(Quoting::None), ..plain() }, &[(tsv, &rows), (&csv, &rows)]);
    let ragged = ("id,v,w\n1,\"a\n2,7\"", &["2 {id:1,v:a~2,7,w:} EnclosedRows Padded"][..]);
    check(TableOptions { pad_rows: true, ..plain() }, &[ragged]);
    let cell = ["2 {id:1,v:a\\tx~2\\tb\\ty~3\\t7,w:z}"];
    check(TableOptions { quoting: Some(Quoting::Csv), ..plain() }, &[(tsv, &cell)]);
}

#[test]
fn quotes_in_dumps_are_not_removed_silently() {
    check(
        plain(),
        &[
            ("id\tv\n1\t\"a\"", &["2 {id:1,v:a} QuotesRemoved"]),
            ("id\tv\n1\t\"a \"\"b\"\"\"", &["2 {id:1,v:a 'b'}"]),
            ("\"id\"\t\"v\"\n1\t\"a\"", &["2 {id:1,v:a}"]),
            ("id,v\n1,\"a\"", &["2 {id:1,v:a}"]),
            ("id|v\n1|\"a\"", &["2 {id:1,v:a} QuotesRemoved"]),
            ("id,v\n--,-\n1,\"a,b\"", &["2 ruler…", "3 {id:1,v:a,b} QuotesRemoved"]),
        ],
    );
}

#[test]
fn rulers_are_skipped_with_a_warning() {
    let (second, row) = ("2 ruler RulerSkipped", "3 {id:1,v:a}");
    let trimmed = "3 {id:1,v:a} Trimmed";
    check(
        plain(),
        &[
            ("id,v\n--,-\n1,a\n\n(1 rows affected)", &[second, row, "5 ruler RulerSkipped"]),
            ("id  ,v \n----,--\n   1,a ", &[second, trimmed]),
            (
                "| id | v |\n|:-:|-|\n| 1 | a |\n| - | - |",
                &[second, trimmed, "4 {id:-,v:-} RulerStored Trimmed"],
            ),
            (" id | v\n----+---\n  1 | a\n(1 row)", &[second, trimmed, "4 ruler RulerSkipped"]),
            ("+--+\n| id |\n+--+", &["line 2 has id…--header-line 2"]),
            ("id,v\n1,a\n```", &["2 {id:1,v:a}", "3 ruler RulerSkipped"]),
        ],
    );
}

#[test]
fn data_that_resembles_a_ruler_or_a_header_is_stored() {
    check(
        plain(),
        &[
            ("id,v\n--,M\n--,--", &["2 {id:--,v:M}", "3 {id:--,v:--} RulerStored"]),
            ("id,v\n-,-", &["2 {id:-,v:-} RulerStored"]),
            ("id,v\nen,English\n\nid,Indonesian", &["2 {…", "4 {id:id,v:Indonesian} HeaderStored"]),
            ("id,lang\n1,en\n\n2,id", &["2 {id:1,lang:en}", "4 {id:2,lang:id}"]),
            ("id,red,blue\nx,red,blue", &["2 {id:x,red:red,blue:blue}"]),
            ("no,id,v\n1,id,v", &["2 {no:1,id:id,v:v} HeaderStored"]),
            ("id\nid", &["2 {id:id} HeaderStored"]),
            ("id,v\nTotal,3", &["2 {id:Total,v:3} TotalStored"]),
        ],
    );
    let expected = ["2 {id:--,v:--}", "3 {id:id,v:v}", "4 {id:v,v:id}"];
    check(TableOptions { all_rows: true, ..plain() }, &[("id,v\n--,--\nid,v\nv,id", &expected)]);
}

#[test]
fn short_runs_of_signs_are_no_ruler() {
    let signs = ["2 {id:==,op:=} RulerStored", "3 {id:+,op:+}", "4 {id:--,op:--} RulerStored"];
    check(
        plain(),
        &[
            ("id,op\n==,=\n+,+\n--,--", &signs),
            ("id|op\n==|=\n+|+\n--|--", &signs),
            ("id,delta\n--,-", &["2 {id:--,delta:-} RulerStored"]),
            ("|id|v|\n|-|-|\n|--|--|", &["2 ruler…", "3 {id:--,v:--} RulerStored"]),
            ("id,delta\n---,---", &["2 ruler RulerSkipped"]),
        ],
    );
}

#[test]
fn quoted_cells_are_never_trimmed() {
    check(
        plain(),
        &[
            ("id ,text\n--,--\n1,\" a \"", &["2 {id:--,text:--} RulerStored", "3 {id:1,text: a }"]),
            ("id ,v\n--,-\n1 ,\" a \"", &["2 ruler…", "3 {id:1,v: a } QuotesRemoved Trimmed"]),
            ("id, v, w\n\"\"\"1 \", a ,\" \"\"\"", &["2 {id:'1 ,v:a,w: '} Trimmed"]),
            (
                "id | v\n- | -\n1\\|2 |\" a \"",
                &["2 ruler…", "3 {id:1|2,v: a } QuotesRemoved Trimmed"],
            ),
        ],
    );
}

#[test]
fn a_plausible_first_line_is_the_header() {
    check(
        plain(),
        &[
            (",id,v\na,B,x\nb,id,y", &["2 {…", "3 {column 1:b,id:id,v:y} HeaderStored"]),
            ("id,Q:,A:\n1,a,b\n2,id,c", &["2 {…", "3 {id:2,Q::id,A::c} HeaderStored"]),
            ("Q:,id,A:\nid,a,b", &["2 {Q::id,id:a,A::b} HeaderStored"]),
            ("Q:,id\nid,2", &["2 {Q::id,id:2} HeaderStored"]),
            ("id,v,w\nx,a,b\nid,v,the id", &["2 {…", "3 {id:id,v:v,w:the id} HeaderStored"]),
            ("id,v,w\nv,id,text", &["2 {id:v,v:id,w:text} HeaderStored"]),
        ],
    );
}

#[test]
fn a_second_header_is_skipped_if_it_is_the_same_and_else_ends_the_file() {
    let joined = "id,v\n1,a\n\u{feff}v,id\nb,2";
    let refusal = "a second header in line 3…--header-line 3…--all-rows";
    check(
        plain(),
        &[
            (",id,\n0,1,\n,ID", &["2 {column 1:0,id:1}", "3 header HeaderSkipped"]),
            (joined, &["2 {id:1,v:a}", refusal]),
            ("id,v,w\n1,a,b\nid,v,x\n2,c,d", &["2 {…", refusal]),
            ("id,v\nx,a\nv,id", &["2 {…", refusal]),
            ("id,v,w\nx,a,b\nid,v", &["2 {…", refusal]),
            ("id,v\n1,a\nw,id", &["2 {…", "3 {id:w,v:id} HeaderStored KeyUnlike"]),
        ],
    );
    check(TableOptions { header_line: Some(3), ..plain() }, &[(joined, &["4 {v:b,id:2}"])]);
}

#[test]
fn no_part_of_a_row_that_psql_has_spread_is_stored() {
    let [ruler, first, second] = ["2 ruler…", "3 is part of…psql --csv", "4 is part of…"];
    check(
        plain(),
        &[
            (
                " id |  v  \n----+-----\n  1 | 日 +\n    | b\n  2 | C++",
                &[ruler, first, second, "5 {id:2,v:C++} Trimmed"],
            ),
            (" id | v \n----+---\n a +| x\n b  | ", &[ruler, first, second]),
            (" id \n----\n a +\n b\n é+", &[ruler, first, second, "5 {id:é+} Trimmed"]),
        ],
    );
}

#[test]
fn footers_and_headers_are_not_padded() {
    let (row, count) = ("2 {id:1,v:a}", "3 ruler RulerSkipped");
    let other =
        "a second header in line 3 has another separator…--pad-rows --all-rows --start-line 3";
    let footer = "id,v\n1,a\n\n2";
    let cases: [(&str, &[&str]); 6] = [
        ("id,v\n1,a\n(1 Zeile)", &[row, count]),
        ("id|v\n1|a\n1 row in set, 1 warning (0.00 sec)", &[row, count]),
        ("id,v\n1,a\nid;v\n2;b", &[row, other]),
        ("id,v\n1,a\n\"v\"\t\"id\"", &[row, other]),
        (footer, &[row, "4 looks like a footer…--pad-rows --all-rows"]),
        ("id,v\n--,-\n(1 a),(2 b)", &["2 ruler…", "3 {id:(1 a),v:(2 b)}"]),
    ];
    let padded = TableOptions { pad_rows: true, ..plain() };
    check(plain(), &cases);
    check(padded, &cases);
    check(TableOptions { all_rows: true, ..padded }, &[(footer, &[row, "4 {id:2,v:} Padded"])]);
}

#[test]
fn likely_titles_and_unknown_headers_get_a_warning() {
    check(
        plain(),
        &[
            (
                "id;v\nx;a\nDecember;\nid;v",
                &["2 {…", "3 {id:December,v:}", "4 header HeaderSkipped TitleStored"],
            ),
            (
                "id,v\n1,a\nsku,w\nA9,b",
                &["2 {id:1,v:a}", "3 {id:sku,v:w} KeyUnlike", "4 {id:A9,v:b}"],
            ),
        ],
    );
}

#[test]
fn only_markdown_escapes_the_separator() {
    check(
        plain(),
        &[
            ("| id | v |\n|--|--|\n| 1 | a \\| b |", &["2 ruler…", "3 {id:1,v:a | b} Trimmed"]),
            ("id | v\n-- | --\n1 | \\|\\|a\\", &["2 ruler…", "3 {id:1,v:||a\\…"]),
            ("id|v\n--|--\n1\\|a", &["2 ruler…", "3 {id:1\\…,v:a}"]),
        ],
    );
}

#[test]
fn the_header_is_found_below_a_preamble() {
    let expected = ["the header is in line 4…", "5 {id:1,v:a}"];
    check(
        plain(),
        &[
            ("Shop;12\nYear;2030\n\nid;v\n1;a", &expected),
            ("Shop;12;x\nYear;2030;y\n;;\nid;v;\n1;a;", &expected),
            ("[Shop]\nSales\n2030\nid,v\n1,a", &expected),
        ],
    );
}

#[test]
fn an_ambiguous_header_is_left_to_the_user() {
    let both = ["lines 1 and 3 both have id…--header-line"];
    let cases: [(&str, &[&str]); 6] = [
        ("Order,id\n\nid,v\n1,a", &both),
        ("Order:,id\nShop:,x\nid,v\n1,a", &both),
        ("id,77\n\nid,v\n1,a", &both),
        ("Shop,12\nYear,2030\nid,v\n1,a", &["line 3 has id…[Shop, 12]…--header-line 3"]),
        ("--- Shop\nSales,2030\nid,v\n1,a", &["line 3 has id…--header-line 3"]),
        ("\"Shop\n\nid,v\n1,a", &["a quote in line 1…"]),
    ];
    check(plain(), &cases);
    let given = TableOptions { header_line: Some(3), ..plain() };
    check(given, &cases.map(|(text, _)| (text, &["4 {id:1,v:a}"][..])));
    check(
        given,
        &[("id,v\n1,a\n2,b", &["line 3 has no column…"]), ("id,v", &["line 3 has no column…"])],
    );
}

#[test]
fn a_column_matches_in_another_case_unless_one_matches_exactly() {
    check(plain(), &[("ID;name\n1;a", &[OTHER_CASE, "2 {ID:1,name:a}"])]);
    for (text, spelling) in [("v,ÖL\n1,2", Some("ÖL")), ("ÖL,öl\n1,2", None)] {
        let expected =
            Expected { bytes_max: 999, encoding: None, column: Some("öl"), table: plain() };
        assert_eq!(recognize(Cursor::new(text), expected).unwrap().spelling.as_deref(), spelling);
    }
}

#[test]
fn the_letter_case_does_not_decide_which_row_is_the_header() {
    check(
        plain(),
        &[
            (
                "ID,v\n1,a\n\nid,v\n2,b",
                &[OTHER_CASE, "2 {ID:1,v:a}", "4 header HeaderSkipped", "5 {ID:2,v:b}"],
            ),
            ("ID,v\n1,a\nid,v,w\n2,b,c", &["lines 1 and 3 both have id…"]),
            (",ID,lang\n0,a,id", &[OTHER_CASE, "2 {column 1:0,ID:a,lang:id}…"]),
            (",code,country\n0,a,ID\n1,b,DE", &["this is a table…no column id…"]),
            (
                "Sorted by:,Id\n\nID,v\n1,a",
                &[OTHER_CASE, "the header is in line 3…", "4 {ID:1,v:a}"],
            ),
            ("Sorted by:,ID\n\nid,v\n1,a", &["the header is in line 3…", "4 {id:1,v:a}"]),
            ("ID,2026\n1,a", &[OTHER_CASE, "2 {ID:1,2026:a}"]),
            ("id,ÖL\nid,öl\n1,a", &["2 header HeaderSkipped", "3 {id:1,ÖL:a}"]),
        ],
    );
}

#[test]
fn a_row_of_data_is_not_silently_the_header() {
    let refused = ["this is a table…no column id…add a header line"];
    check(
        plain(),
        &[
            ("1001,Desk,ID\n1002,Lamp,DE", &refused),
            ("Desk,ID,12.50\nLamp,DE,3.00", &refused),
            ("Article,Country\na1,DE\n\na2,ID\na3,US", &refused),
            ("Desk,ID\nLamp,DE", &[OTHER_CASE, "2 {Desk:Lamp,ID:DE}…"]),
            ("A1,id\nA2,de", &["line 1 is used…resembles the next row", "2 {A1:A2,id:de}…"]),
            ("id,101\nde,102", &["line 1 is used…resembles the next row", "2 {id:de,101:102}…"]),
            ("1001,id\n1002,de", &["line 1 is used…it has numbers", "2 {1001:1002,id:de}…"]),
        ],
    );
    let given = TableOptions { header_line: Some(1), ..plain() };
    check(given, &[("2026,ID\n5,a", &["2 {2026:5,ID:a}…"])]);
    let by_position = read(&b"1,Desk\n2,Lamp"[..], "1", plain());
    assert!(by_position[0].contains("it has numbers"), "{by_position:?}");
}

#[test]
fn a_table_without_the_column_is_refused() {
    check(
        plain(),
        &[
            (
                "ID;Id\n1;a",
                &[
                    "this is a table…no column id; its columns: [ID, Id]; use --key 'ID' or --key 'Id'",
                ],
            ),
            ("No,v\n1,a\n2,b,c", &["this is a table…its columns: [No, v]"]),
            ("1\tAnn\n2\tBob", &["this is a table…add a header line"]),
            ("id  v\n--- --\n  1 a,b", &["only spaces separate…sqlcmd -s,"]),
            ("id:v\n", &["this is neither…--separator"]),
        ],
    );
}

#[test]
fn a_row_without_end_is_refused() {
    let found = read(Cursor::new("id\n\"").chain(io::repeat(b'x')), "id", plain());
    assert!(found[0].contains("longer than") && found[0].contains("--quoting none"), "{found:?}");
}
