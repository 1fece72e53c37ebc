package textfile

import "testing"

const (
	likeData   = "looks like data or a title"
	likeFormat = "looks like another format"
	bed        = "chr1\t100\t200\nchr2\t5\t90\n"
	titled     = "Run 12,exported,2026-03-04\nid,file,kit\na,x,u\nb,y,v\n"
)

func TestFirstLineThatIsNoHeaderIsRefused(t *testing.T) {
	checkTables(t, "list", TableOptions{MayBeEmpty: true}, []tableCase{
		{bed, likeData},
		{"X\t100\t200\n1\t5\t90\n", likeData},
		{"chr1\t100\t200\n", likeData},
		{"chr1 100 200\n", likeData},
		{"chr1 100 200\nchrX 5 90\n", likeData},
		{"\"liver\",\"7\"\n\"lung\",\"8\"\n", likeData},
		{"SRR001\nSRR002\n", likeData},
		{"liver,control\nlung,control\n", likeData},
		{"liver,liver.fq\nlung,lung.fq\n", likeData},
		{"liver,reads/liver.fq\n", likeData},
		{"https://example.org/a\nhttps://example.org/b\n", likeData},
		{titled, likeData},
		{"HDR,list,22/09/2015\nid,file,kit\na,x,u\n", likeData},
		{"Plate A,exported,today\nid,start,end\na,1,2\nb,3,4\n", "it could be a title, or the header"},

		{"['ant', 'bee']\n", likeFormat},
		{"{'id': 'a', 'n': 1}\n{'id': 'b', 'n': 2}\n", likeFormat},
		{"# made today\n{\"id\": \"a\"}\n{\"id\": \"b\"}\n", likeFormat},
		{"```json\n[\n1\n]\n```\n", likeFormat},
		{"// exported\n[1]\n", likeFormat},
		{"Found these\n[\n\"ant\"\n]\n", likeFormat},
		{"- ant\n- bee\n", likeFormat},
		{"samples:\n  - ant\n  - bee\n", likeFormat},
		{"<?xml version=\"1.0\"?>\n<a/>\n", likeFormat},
		{">first\nACGT\n", likeFormat},
		{"[Header]\nplate\n", likeFormat},
		{"+----+\n| id |\n+----+\n", likeFormat},
	})
}

func TestOrdinaryHeadersNeedNoConfirmation(t *testing.T) {
	for _, text := range []string{
		"sample,R1,R2\ns1,s1_R1.fq,s1_R2.fq\ns2,s2_R1.fq,s2_R2.fq\n",
		"sample,fastq_1\n",
		"Sepal.Length,Petal.Width,ng/ul\n5.1,0.2,3\n",
		"dose 1,inf,% GC\n1,2,3\n",
		"@timestamp,host\n2026-03-04,a\n",
		"#chrom\tstart\tend\n" + bed,
		"id,control,n\na,control,1\nb,treated,2\n",
		"\"land\",\"2025\"\n\"x\",1\n",
		",2025,2026\nx,1,2\n",
		"id,rate,epochs\ndefault,auto,auto\na,1,2\n",
		"file\nreads/a.fq\nreads/b.fq\n",
	} {
		if _, err := (TableOptions{MayBeEmpty: true}).Parse("list", []byte(text)); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestHeaderIsConfirmedByItsLineOrByAColumnInUse(t *testing.T) {
	const years, read = "land,2025,2026\nx,1,2\n", `["land" "2025" "2026"] ["x" "1" "2"]`
	checkTables(t, "list", TableOptions{}, []tableCase{{years, likeData}})
	checkTables(t, "list", TableOptions{HeaderLine: 1}, []tableCase{{years, read}})
	checkTables(t, "list", TableOptions{Uses: uses("land", "id")}, []tableCase{
		{years, read}, {"[id]\nx\n", likeFormat}, {titled, likeData}, {bed, likeData},
	})
	checkTables(t, "list", TableOptions{HeaderLine: 2}, []tableCase{{titled, `["id" "file" "kit"] ["a" "x" "u"] ["b" "y" "v"]`}})
}

func TestColumnsNameATableWithoutAHeader(t *testing.T) {
	const regions = `["chrom" "start" "end"] ["chr1" "100" "200"] ["chr2" "5" "90"]`
	columns := []string{"chrom", "start", "end"}
	checkTables(t, "list", TableOptions{Columns: columns}, []tableCase{
		{bed, regions},
		{"# peaks\n\nchr1,100,200\nchr2,5,90", regions},
		{"chr1  100 200\nchr2  5   90\n", regions},
		{"chr1;1,5;2\n", `["chrom" "start" "end"] ["chr1" "1,5" "2"]`},
		{"chr1\t100,150\t200,250\n", `["chrom" "start" "end"] ["chr1" "100,150" "200,250"]`},
		{"chr1\t100\t200\t+\n", "line 1: it has 4 value(s), but --columns (columns) names 3"},
		{bed + "chr3\t1\n", "line 3: it has 2 value(s)"},
		{"Chrom\tStart\tEnd\n" + bed, "line 1: it is a header"},
		{"My peaks\t\t\n" + bed, "line 1: it looks like a title"},
		{"chr1,,\nchr2,5,\n", `["chrom" "start" "end"] ["chr1" "" ""] ["chr2" "5" ""]`},
		{"a;1,5;2,5\n", "choose with --separator"},
		{"\n", "it has no rows"},
	})
	checkTables(t, "list", TableOptions{Columns: columns[:1]}, []tableCase{{"a b\nc\n", `["chrom"] ["a b"] ["c"]`}, {bed, "it has 3 value(s)"}})
	checkTables(t, "list", TableOptions{Columns: columns, HeaderLine: 1}, []tableCase{{bed, "excludes --header-line"}})
	checkTables(t, "list", TableOptions{Columns: []string{"a", " "}}, []tableCase{{bed, "has an empty name"}})
}

func TestCountOfRowsIsAnOddRow(t *testing.T) {
	const one, two, none = "id\na\nb\n(2 rows)\n", "id|n\na|1\n(1 Zeile)\n", "id|n\n(0 rows)\n"
	checkTables(t, "list", TableOptions{MayBeEmpty: true}, []tableCase{
		{one, "line 4: it looks like a count of rows"},
		{two, "line 3: it looks like a count of rows"},
		{none, "line 2: it looks like a count of rows"},
		{" id \n----\n a\n", "line 2: it looks like a line under the header"},
		{" id | name \n----+------\n  1 | ant\n  2 | bee\n", "line 2: it looks like a line under the header"},
		{"numpy,1.26.4\nscipy,1.9\n", likeData},
		{"ann,ann@example.org\nbo,bo@example.com\n", likeData},
		{"| id | n |\n|---|---|\n| a | 1 |\n", "line 2: it looks like a line under the header"},
		{"note\nfine\n(3 repeats)\n", `["note"] ["fine"] ["(3 repeats)"]`},
	})
	checkTables(t, "list", TableOptions{OddRows: SkipOddRows, MayBeEmpty: true}, []tableCase{
		{one, `["id"] ["a"] ["b"]`}, {two, `["id" "n"] ["a" "1"]`}, {none, `["id" "n"]`},
	})
	checkTables(t, "list", TableOptions{OddRows: KeepOddRows}, []tableCase{{one, `["id"] ["a"] ["b"] ["(2 rows)"]`}})
}

func TestSeparatorThatTheHeaderLacksIsNoCandidate(t *testing.T) {
	const decimals = `["sample" "x"] ["s1" "1,5"] ["s2" "2,5"]`
	checkTables(t, "list", TableOptions{}, []tableCase{
		{"sample;x\ns1;1,5\n", `["sample" "x"] ["s1" "1,5"]`},
		{"sample;x\r\ns1;1,5\r\ns2;2,5\r\n", decimals},
		{"sample; x\ns1; 1,5\ns2; 2,5\n", decimals},
		{"All samples\nsample;x\ns1;1,5\ns2;2,5\n", decimals},
		{"sample;x\ns1;a,b\ns2;c,d\n", `["sample" "x"] ["s1" "a,b"] ["s2" "c,d"]`},
		{"sample,x\ns1,a;b\ns2,c;d\n", `["sample" "x"] ["s1" "a;b"] ["s2" "c;d"]`},
		{"sample;x\ns1;1,5\ns2;2,5;y\n", "line 3: it has 3 value(s)"},
		{"a;b,c\n1;2,3\n4;5,6\n", "choose with --separator"},
	})
}
