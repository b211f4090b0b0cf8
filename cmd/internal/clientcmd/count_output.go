package clientcmd

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/tally"
	"github.com/berth/berth/lookupclient/apiv1"
)

// barWidth is the length of the longest bar, in characters.
const barWidth = 24

func (cmd *countCmd) print(resp *apiv1.CountResponse) error {
	switch {
	case cmd.Printer.Format == output.CSV:
		return cmd.Printer.CSV(func(r *output.Records) { cmd.records(r, resp) })
	case len(cmd.grouping) == 0:
		return cmd.Printer.Print(resp, func(r *output.Rows) { r.Row(resp.GetCount()) })
	}
	return output.List(&cmd.Printer, resp, resp.Groups, func(r *output.Rows) { cmd.table(r, resp.Groups, cmd.OutIsTerminal()) })
}

// cells returns a group's value in each dimension, and its count.
func (cmd *countCmd) cells(g *apiv1.CountGroup) (cells []any) {
	for _, value := range cmd.grouping.Values(g) {
		cells = append(cells, value)
	}
	return append(cells, g.GetCount())
}

func (cmd *countCmd) records(r *output.Records, resp *apiv1.CountResponse) {
	var header []any
	for _, dimension := range cmd.grouping {
		header = append(header, dimension)
	}
	header = append(header, "count")
	if cmd.grouping.ByOwner() {
		header = append(header, "share", "multiple")
	}
	if !cmd.noHeaders {
		r.Row(header...)
	}
	if len(cmd.grouping) == 0 {
		r.Row(resp.GetCount())
	}
	for _, g := range resp.Groups {
		cells := cmd.cells(g)
		if cmd.grouping.ByOwner() {
			cells = append(cells, decimalText(g.Share), decimalText(g.Multiple))
		}
		r.Row(cells...)
	}
}

func decimalText(x *float64) string {
	if x == nil {
		return ""
	}
	return strconv.FormatFloat(*x, 'f', -1, 64)
}

func (cmd *countCmd) table(r *output.Rows, groups []*apiv1.CountGroup, bars bool) {
	var header []any
	for _, dimension := range cmd.grouping {
		header = append(header, strings.ToUpper(strings.TrimPrefix(dimension, tally.LabelPrefix)))
	}
	header = append(header, "COUNT")
	if cmd.grouping.ByOwner() {
		header = append(header, "OF SHARE")
	}
	if !cmd.noHeaders {
		r.Row(header...)
	}
	largest := 1.0
	for _, g := range groups {
		largest = max(largest, g.GetMultiple())
	}
	for _, g := range groups {
		cells := cmd.cells(g)
		if cmd.grouping.ByOwner() {
			cells = append(cells, multipleText(g.Multiple, largest, bars))
		}
		r.Row(cells...)
	}
}

// multipleText returns a multiple of a share, optionally with a bar whose full width stands for largest.
func multipleText(multiple *float64, largest float64, bar bool) string {
	if multiple == nil {
		return ""
	}
	text := fmt.Sprintf("%.2fx", *multiple)
	length := int(math.Round(barWidth * *multiple / largest))
	if !bar || length == 0 {
		return text
	}
	return fmt.Sprintf("%-8s %s", text, strings.Repeat("█", length))
}
