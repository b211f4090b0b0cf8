package main

import (
	"database/sql"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"
)

func openGORM(db *sql.DB) (*gorm.DB, error) {
	return gorm.Open(postgres.New(postgres.Config{Conn: db}))
}

// TableName implements GORM's schema.Tabler.
func (row) TableName() string { return "lists" }

// ormSession reads a row by its key, and updates it by its ID.
type ormSession struct {
	db *gorm.DB
	tx *gorm.DB // nil before an update
}

func (s *ormSession) claim(key string, epoch int64) error {
	raise := clause.OnConflict{
		Columns:   []clause.Column{{Name: "name"}},
		DoUpdates: clause.Assignments(map[string]any{"epoch": gorm.Expr("GREATEST(lists.epoch, ?)", epoch)}),
	}
	return s.db.Clauses(raise).Create(&row{Name: key, Epoch: epoch}).Error
}

func (s *ormSession) find(key string) (r row, err error) {
	err = s.db.Where(&row{Name: key}).Find(&r).Error
	return r, err
}

func (s *ormSession) update(key string, next row, g guard) (changed bool, err error) {
	stored, err := s.find(key)
	if err != nil {
		return false, err
	}
	// GORM would send the same BEGIN and COMMIT by itself, but two of the bugs need their own COMMIT.
	s.tx = s.db.Begin()
	query := s.tx.Model(&stored)
	if g.fenced {
		query = query.Where("epoch <= ?", next.Epoch)
	}
	result := query.Updates(row{Epoch: next.Epoch, Items: next.Items})
	return result.RowsAffected == 1, result.Error
}

func (s *ormSession) commit() error {
	if s.tx == nil {
		return nil
	}
	return s.tx.Commit().Error
}

func (s *ormSession) close() {
	if s.tx != nil && s.tx.Error == nil {
		s.tx.Rollback() // it may have been committed
	}
}
