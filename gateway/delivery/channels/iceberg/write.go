package iceberg

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"
	"uuid"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/iceberg/manifest"
	"shardstream/gateway/delivery/channels/iceberg/rows"
	"shardstream/internal/columns"
)

// writer sorts a round's rows into files by hour. All ranges share the files, so that a round
// usually makes one file.
type writer struct {
	*attempt
	converter *rows.Converter
	ready     bool // whether the table exists, and the converter has its column ids
	open      []openFile
	unchecked int // bytes of rows since the last look at the files' sizes
	// Records whose hour has no open file wait here, and are written in the order of their hours.
	// Otherwise records that alternate between many hours would each get a file.
	delayed      []delayedRecord
	delayedBytes int
}

type openFile struct {
	*rows.File
	hour int32
}

type delayedRecord struct {
	hour int32
	data []byte
}

// write uploads the round's data files and dead letters.
func (a *attempt) write(ctx context.Context) error {
	w := &writer{attempt: a}
	w.use(a.schema)
	scanner := delivery.Scanner{
		Round: a.round, Format: a.Channel.GetSettings().GetFormat(), DeadLetters: a.DeadLetters, LetterSpan: a.limits.letterOffsets, Totals: a.totals,
		Add: func(data []byte) (*delivery.Problem, error) { return w.addRecord(ctx, data) },
	}
	for _, r := range a.round.Plan.GetRanges() {
		if err := scanner.Scan(ctx, r); err != nil {
			return err
		}
	}
	a.reason = scanner.Reason
	a.totals.UnknownFields = a.unknown.Count
	return w.flush(ctx)
}

func (w *writer) use(s *columns.Schema) {
	w.converter = rows.NewConverter(s, w.Channel.GetSettings().GetFormat() == "GSR_JSON")
}

// openTable runs before the first file, because files have the column ids that the catalog assigns.
func (w *writer) openTable(ctx context.Context) error {
	if w.table == nil {
		if err := w.create(ctx); err != nil {
			return err
		}
	}
	if err := w.alter(ctx); err != nil {
		return err
	}
	if _, err := w.layout(); err != nil {
		return err
	}
	w.use(w.numbered)
	w.ready = true
	return nil
}

// addRecord converts a record and adds its row. It serves as delivery.Scanner.Add.
func (w *writer) addRecord(ctx context.Context, data []byte) (*delivery.Problem, error) {
	row, problem := w.converter.Convert(data)
	if problem != nil {
		return (*delivery.Problem)(problem), nil
	}
	return nil, w.addOrDelay(ctx, row, data)
}

func (w *writer) find(hour int32) int {
	return slices.IndexFunc(w.open, func(f openFile) bool { return f.hour == hour })
}

func (w *writer) addOrDelay(ctx context.Context, row rows.Row, data []byte) error {
	w.unknown.Add(row)
	if len(w.open) < w.limits.openFiles || w.find(row.Hour()) >= 0 {
		return w.add(ctx, row)
	}
	w.delayed = append(w.delayed, delayedRecord{row.Hour(), bytes.Clone(data)})
	w.delayedBytes += len(data)
	if w.delayedBytes < w.limits.delayedBytes {
		return nil
	}
	return w.flush(ctx)
}

// add adds a row to the file of its hour. If the open files together become too large, it uploads the largest.
func (w *writer) add(ctx context.Context, row rows.Row) error {
	if !w.ready {
		if err := w.openTable(ctx); err != nil {
			return err
		}
	}
	i := w.find(row.Hour())
	if i < 0 {
		file := w.converter.NewFile(w.Channel.GetSettings().GetCompression())
		i = len(w.open)
		w.open = append(w.open, openFile{file, row.Hour()})
	}
	if err := w.open[i].Add(row); err != nil {
		return err
	}
	w.unchecked += row.Size
	if w.unchecked < w.limits.fileBytes/64 {
		return nil
	}
	w.unchecked = 0
	var total int64
	for j, f := range w.open {
		total += f.Size()
		if f.Size() > w.open[i].Size() {
			i = j
		}
	}
	if total < int64(w.limits.fileBytes) {
		return nil
	}
	return w.upload(ctx, i)
}

// flush uploads all open files and all delayed records.
func (w *writer) flush(ctx context.Context) error {
	slices.SortStableFunc(w.delayed, func(a, b delayedRecord) int { return cmp.Compare(a.hour, b.hour) })
	for _, record := range w.delayed {
		if len(w.open) == w.limits.openFiles && w.find(record.hour) < 0 {
			if err := w.upload(ctx, 0); err != nil {
				return err
			}
		}
		row, _ := w.converter.Convert(record.data) // it has succeeded before
		if err := w.add(ctx, row); err != nil {
			return err
		}
	}
	w.delayed, w.delayedBytes = nil, 0
	for len(w.open) > 0 {
		if err := w.upload(ctx, 0); err != nil {
			return err
		}
	}
	return nil
}

// upload closes an open file, and stores it under a name that no other attempt uses (D5).
func (w *writer) upload(ctx context.Context, i int) error {
	f := w.open[i]
	w.open = slices.Delete(w.open, i, i+1)
	content, err := f.Close()
	if err != nil {
		return err
	}
	path := w.path("/data/%s/%d-%s.parquet", time.Unix(int64(f.hour)*3600, 0).UTC().Format("2006-01-02-15"), w.round.Number, uuid.New())
	file, metrics := manifest.DataFile{Path: path, Size: int64(len(content)), Rows: f.Rows, Hour: f.hour}, f.Metrics()
	if len(w.files) >= fullManifest {
		metrics = metrics[:1] // the attempt keeps all files' metrics in memory (D8)
	}
	for _, m := range metrics {
		file.Describe(m.Column, m.Nulls, m.Lower, m.Upper)
	}
	w.files = append(w.files, file)
	w.totals.BytesOut += uint64(len(content))
	err = w.store.put(ctx, path, content)
	for try := 1; err != nil && try < delivery.Tries && len(w.files) > 1 && ctx.Err() == nil; try++ {
		err = w.store.put(ctx, path, content)
	}
	w.round.Progress()
	return err
}
